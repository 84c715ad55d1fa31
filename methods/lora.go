package methods

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	. "github.com/gomlx/gomlx/core/graph"

	"carillon/job"
	"carillon/nn"
)

// LoRA trains a low-rank correction beside each frozen weight W [out, in] that it
// targets:
//
//	y = x·Wᵀ + b + s·(drop(x)·Aᵀ)·Bᵀ,  A [R, in],  B [out, R],  s = LoraAlpha/R
//
// A starts uniform in ±1/√in (gaussian: normal with deviation 1/R), B at zero, so y does
// not change at first. (Hu et al., 2021, https://arxiv.org/abs/2106.09685, equation 3;
// layout, names and initial values as in PEFT, also where W is stored [in, out].)
//
// UseRSLoRA makes s = LoraAlpha/√R (Kalajdzievski, 2023, https://arxiv.org/abs/2312.03732).
// LoraplusLRRatio multiplies the learning rates of B, of biases and of DoRA's magnitudes
// (LoRA+: Hayou et al., 2024, https://arxiv.org/abs/2402.12354).
type LoRA struct {
	job.LoRA
	targets         targets
	ranks           patterns[int]
	alphas          patterns[float64]
	embeddingLR     float64 // learning rate multiplier for embeddings under LoRA+
	refuseUnmatched bool    // whether a pattern, exclusion or layer number that matches no module is an error
}

func init() { register("lora", newLoRA) }

// newLoRA reads the recipe's lora section.
func newLoRA(settings Settings) (nn.Method, error) {
	l := LoRA{
		LoRA:            *settings.LoRA,
		embeddingLR:     embeddingRate / settings.LearningRate,
		refuseUnmatched: settings.RefuseUnmatched,
	}

	var err error
	l.targets, err = newTargets("lora", l.TargetModules, l.ExcludeModules, l.ModulesToSave, l.LayersToTransform)
	if err != nil {
		return l, err
	}

	l.ranks, err = newPatterns("lora.rank_pattern", l.RankPattern)
	if err != nil {
		return l, err
	}

	l.alphas, err = newPatterns("lora.alpha_pattern", l.AlphaPattern)
	return l, err
}

// Trains returns true for modules_to_save and the head. If Bias is "all", it returns true
// for biases too.
func (l LoRA) Trains(name string) (string, bool) {
	trainedBias := l.Bias == "all" && strings.HasSuffix(name, ".bias")
	return peftPrefix + name, l.trainsWhole(name) || trainedBias
}

// TrainsApart is a marker method. It declares that tied modules in modules_to_save, such as the embeddings and
// lm_head, are trained as separate copies.
func (LoRA) TrainsApart() {}

// trainsWhole reports whether a parameter belongs to a module that is fully trained: one
// of modules_to_save or a classifier's head.
func (l LoRA) trainsWhole(name string) bool {
	return InHead(name) || slices.ContainsFunc(l.ModulesToSave, func(m string) bool { return inModule(name, m) })
}

// inModule reports whether the named parameter belongs to a module. As in PEFT, the end of the module's path is enough:
// "model.norm.weight" and "model.layers.0.input_layernorm.weight" both belong to "norm".
func inModule(name, module string) bool { return strings.Contains(name, module+".") }

// TrainsBias reports whether the bias of the linear layer at path is trained, and returns its name in PEFT's files.
// The setting lora.bias selects the biases: "all", or "lora_only" for those of the targeted layers.
func (l LoRA) TrainsBias(path string) (string, bool) {
	target := l.targets.selects(path)
	switch {
	case l.trainsWhole(path + ".bias"):
		return peftPrefix + path + ".bias", true
	case target && (l.Bias == "all" || l.Bias == "lora_only"):
		return peftPrefix + path + ".base_layer.bias", true
	}
	return peftPrefix + path + ".bias", l.Bias == "all"
}

// Check refuses targets and modules_to_save that the model does not have.
func (l LoRA) Check(modules, parameters []string) error {
	if err := l.ranks.err(); err != nil {
		return err
	}
	if err := l.alphas.err(); err != nil {
		return err
	}
	if err := l.checkModules(modules, parameters); err != nil {
		return err
	}
	if err := l.checkSaved(modules, parameters); err != nil {
		return err
	}

	if err := l.checkTokenModules(modules, parameters); err != nil {
		return err
	}

	selected, err := l.checkParameters(parameters)
	if err != nil || !l.refuseUnmatched {
		return err
	}

	changed := slices.DeleteFunc(slices.Clone(modules), func(path string) bool { return !l.targets.selects(path) })
	return errors.Join(
		l.targets.checkExclusions(modules),
		l.targets.checkLayers(changed),
		l.ranks.check(slices.Concat(changed, selected)),
		l.alphas.check(slices.Concat(changed, selected)),
	)
}

// checkModules checks target_modules, which may be empty if there are target_parameters.
func (l LoRA) checkModules(modules, parameters []string) error {
	if len(l.TargetModules) == 0 {
		return nil
	}

	err := l.targets.check(modules)
	if err != nil && slices.ContainsFunc(parameters, IsExperts) {
		return fmt.Errorf("%w; to train the experts, set %s", err, TrainExperts)
	}
	return err
}

// checkSaved returns an error if an entry of modules_to_save matches no module that has parameters.
func (l LoRA) checkSaved(modules, parameters []string) error {
	// When PEFT saves a classifier's adapter, modules_to_save may list head modules that exist only in other
	// architectures. Skip the check for such a saved adapter, which would otherwise fail to load.
	if !l.refuseUnmatched && slices.ContainsFunc(parameters, InHead) {
		return nil
	}

	// modules_to_save may name an lm_head that is tied to the embeddings, and so has no parameter under its own name.
	// Add a weight's name for every module, so that the search below finds it too.
	for _, path := range modules {
		parameters = append(parameters, path+".weight")
	}

	for _, m := range l.ModulesToSave {
		isSaved := func(name string) bool { return inModule(name, m) }
		if !slices.Contains(HeadModules, m) && !slices.ContainsFunc(parameters, isSaved) {
			return fmt.Errorf("lora.modules_to_save: the model has no module %q with parameters of its own; it has %q",
				m, byDistance(m, moduleNames(parameters)))
		}
	}
	return nil
}

// moduleNames returns the distinct short names of the parameters' modules, such as q_proj for "layers.0.q_proj.weight".
func moduleNames(parameters []string) []string {
	modules := make([]string, len(parameters))
	for i, name := range parameters {
		modules[i] = name[:max(0, strings.LastIndex(name, "."))]
	}
	return lastParts(modules)
}

// embeddingRate is PEFT's default learning rate for embeddings with LoRA+.
const embeddingRate = 1e-6

// Rates returns the learning rate multiplier of each trained tensor. All are 1 unless LoRA+ is enabled.
func (l LoRA) Rates(trained []nn.Decl) []float64 {
	rates := slices.Repeat([]float64{1}, len(trained))
	if l.LoraplusLRRatio == 0 {
		return rates
	}

	for i, d := range trained {
		switch key := d.Key; {
		case strings.Contains(key, ".lora_embedding_"):
			rates[i] = l.embeddingLR
		case strings.HasSuffix(key, ".lora_B.weight"), strings.HasSuffix(key, "bias"), strings.HasSuffix(key, magnitudeSuffix):
			rates[i] = l.LoraplusLRRatio
		}
	}
	return rates
}

// Scale returns the factor s of a module's correction.
func (l LoRA) Scale(path string) float64 {
	alpha := l.alphas.valueFor(path, l.LoraAlpha)
	r := float64(l.Rank(path))
	if l.UseRSLoRA {
		return alpha / math.Sqrt(r)
	}
	return alpha / r
}

// Rank returns the rank of a module's correction.
func (l LoRA) Rank(path string) int { return l.ranks.valueFor(path, l.R) }

// Linear adds the correction to a targeted layer.
func (l LoRA) Linear(p nn.Params, m nn.Linear) *Node {
	if l.trainsTokensOf(p.Path(), m) {
		return l.logitsWithTokens(p, m)
	}
	if !l.targets.changesLinear(p.Path(), m) && !l.targetsParameter(m.Name) {
		return m.Apply(m.X)
	}

	target := l.TargetAt(p.Path())
	r := l.checkedRank(target, m.In, m.Out)
	key := peftPrefix + p.Path()
	init := l.initOfA(r, m.In)
	if l.UseDoRA {
		return l.doraLinear(p, m, init)
	}

	y := m.Apply(m.X)
	a := p.Trainable(key+".lora_A.weight", init, r, m.In)
	b := p.Trainable(key+".lora_B.weight", nn.Zero, m.Out, r)
	low := nn.Keep(nn.MatT(p.Dropout(m.X, l.LoraDropout), a))  // [..., R]
	return Add(y, nn.MatT(MulScalar(low, l.Scale(target)), b)) // [..., out]
}

func (l LoRA) initOfA(rank, in int) nn.Init {
	if l.InitLoraWeights == "gaussian" {
		return nn.Normal(1 / float64(rank))
	}
	return nn.Uniform(1 / math.Sqrt(float64(in)))
}

// checkedRank returns the rank for a weight [out, in], and panics if it exceeds max(in, out). The natural limit,
// min(in, out), would refuse ordinary ranks for DeltaNet (linear attention), where some layers have only one output
// for each attention head.
func (l LoRA) checkedRank(path string, in, out int) int {
	r := l.Rank(path)
	key := "lora.r"
	if r != l.R {
		key = "lora.rank_pattern"
	}

	if largest := max(in, out); r > largest {
		panic(fmt.Errorf("%s is %d for %s with %d inputs and %d outputs; expected at most %d", key, r, path, in, out, largest))
	}
	return r
}

// Embedding adds the correction to a targeted table E [V, d]: E[ids] + s·A[:, ids]ᵀ·Bᵀ. A
// [R, V] starts at zero, B [d, R] normal. There is no dropout.
func (l LoRA) Embedding(p nn.Params, e nn.Lookup) *Node {
	path := p.Path()
	if l.tokensOf(e.Owner) != nil {
		return l.embeddingWithTokens(p, e)
	}

	l.refuseTokensIn(path)

	x := nn.Embedding(e.Table, e.IDs)
	if !l.targets.has(path) {
		return x
	}

	dims := e.Table.Shape().Dimensions
	r := l.checkedRank(path, dims[0], dims[1])
	key := peftPrefix + path
	if l.UseDoRA {
		panic(fmt.Errorf("lora.use_dora does not support the embedding %s in target_modules; expected only linear layers", path))
	}

	a := p.Trainable(key+".lora_embedding_A", nn.Zero, r, dims[0])
	b := p.Trainable(key+".lora_embedding_B", nn.Normal(1), dims[1], r)
	low := nn.Embedding(Transpose(a, 0, 1), e.IDs)           // [B, T, R]
	return Add(x, nn.MatT(MulScalar(low, l.Scale(path)), b)) // [B, T, d]
}
