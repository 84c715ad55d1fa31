package export

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"carillon/internal/safetensors"
	"carillon/internal/tokenizer"
	"carillon/job"
	"carillon/model"
	"carillon/nn"
)

// OpenOn reads the adapter in dir, and adapts its tensor names and its task to the base model in baseDir.
func OpenOn(dir, baseDir string) (AdapterInfo, []safetensors.Tensor, error) {
	info, tensors, err := openRenamed(dir, baseDir)
	info.Settings = info.settingsOn(baseDir)
	return info, tensors, err
}

// openRenamed opens an adapter, and converts its module paths to Carillon's. PEFT's paths are relative to the model
// class that it wrapped, so they may lack a prefix: "encoder.layer.0" in a BertModel is "bert.encoder.layer.0" here.
// They also differ if PEFT wrapped only the text model of a multimodal checkpoint.
func openRenamed(dir, baseDir string) (AdapterInfo, []safetensors.Tensor, error) {
	info, tensors, err := Open(dir)
	if err != nil {
		return info, tensors, err
	}
	if err := info.checkTokenizer(dir, baseDir); err != nil {
		return info, nil, fmt.Errorf("%s: %w", dir, err)
	}

	// Trainer saves the tokenizer with an adapter, also if its template is the base model's.
	if ofBase, err := tokenizer.ReadChatTemplate(baseDir); err == nil && info.BaseSHA256 == "" && info.Input.ChatTemplate == ofBase {
		info.Input.ChatTemplate = ""
	}
	if info.LoRA == nil && info.IA3 == nil {
		return info, tensors, nil
	}
	if err := info.checkModules(dir, baseDir); err != nil {
		return info, nil, err
	}

	traits := model.Traits(baseDir) // An invalid base model is reported when it is loaded.
	if l := info.LoRA; l != nil {
		l.TrainableTokenIndices = withKeys(l.TrainableTokenIndices, func(module string) string {
			if module == inputEmbeddings {
				module = traits.Table
			}
			return nn.LastModule(module)
		})
	}

	var renamed []safetensors.Tensor
	for _, t := range tensors {
		name := strings.TrimPrefix(t.Name, peftPrefix)

		// Drop the tensors for a part of the model that does not run, such as a vision tower.
		if unused := traits.UnusedAs(name); unused.Kept {
			if !changesNothing(t) {
				return info, nil, fmt.Errorf("%s: tensor %s changes a part of the base model that Carillon does not run (%s); "+
					"merge this adapter with PEFT", dir, t.Name, unused.Reason)
			}
			continue
		}

		t.Name = peftPrefix + traits.ParamName(name)
		renamed = append(renamed, t)
	}
	for i, t := range info.copies {
		info.copies[i].Name = traits.ParamName(t.Name)
	}

	sameNames := slices.EqualFunc(tensors, renamed, func(a, b safetensors.Tensor) bool { return a.Name == b.Name })
	if sameNames {
		return info, renamed, nil
	}

	if info.LoRA != nil {
		renameParameters(info.LoRA, traits.ParamName)
	}

	err = info.setTargetModules(renamed)
	info.renamePatterns(traits)
	return info, renamed, err
}

// renameParameters renames LoRA's target_parameters, also in its patterns. It changes no slice or map that l shares.
func renameParameters(l *job.LoRA, rename func(string) string) {
	targets := l.TargetParameters
	l.TargetParameters = nil
	for _, name := range targets {
		l.TargetParameters = append(l.TargetParameters, rename(name))
	}

	renameKey := func(key string) string {
		if slices.ContainsFunc(targets, func(name string) bool { return strings.HasSuffix(key, name) }) {
			return rename(strings.TrimPrefix(key, "^"))
		}
		return key
	}
	l.RankPattern = withKeys(l.RankPattern, renameKey)
	l.AlphaPattern = withKeys(l.AlphaPattern, renameKey)
}

// renamePatterns converts the full module paths in LoRA's rank_pattern and alpha_pattern to Carillon's paths, in place.
func (a *AdapterInfo) renamePatterns(traits nn.Traits) {
	l := a.LoRA
	if l == nil {
		return
	}

	rename := func(module string) string {
		if path := traits.ParamName(strings.TrimPrefix(module, "^")); slices.Contains(l.TargetModules, path) {
			return path
		}
		return module
	}
	l.RankPattern = withKeys(l.RankPattern, rename)
	l.AlphaPattern = withKeys(l.AlphaPattern, rename)
}

func withKeys[V any](m map[string]V, rename func(string) string) map[string]V {
	out := maps.Clone(m)
	for key, value := range m {
		delete(out, key)
		out[rename(key)] = value
	}
	return out
}

// changesNothing reports whether an adapter's tensor has no effect: all zeros for LoRA's B, or all ones for IA3. A
// vision tower's tensors keep these initial values if the adapter was trained only on texts. The result is always true
// for LoRA's A and DoRA's magnitudes, because B alone shows whether a module was trained.
func changesNothing(t safetensors.Tensor) bool {
	if strings.HasSuffix(t.Name, ".lora_A.weight") || strings.Contains(t.Name, ".lora_magnitude_vector") {
		return true
	}

	var neutral float32
	if strings.HasSuffix(t.Name, ia3Suffix) {
		neutral = 1
	}
	return !slices.ContainsFunc(t.Data, func(x float32) bool { return x != neutral })
}

// setTargetModules sets the adapter's target modules to exactly those that have tensors.
func (a *AdapterInfo) setTargetModules(tensors []safetensors.Tensor) error {
	if l := a.LoRA; l != nil {
		byModule, err := a.loraTensors(tensors)
		l.TargetModules = slices.Sorted(maps.Keys(byModule))
		l.ExcludeModules = nil
		l.LayersToTransform = nil
		return err
	}

	outputs, inputs, err := a.ia3Targets(tensors)
	a.IA3.TargetModules = slices.Concat(outputs, inputs)
	a.IA3.FeedforwardModules = inputs
	return err
}
