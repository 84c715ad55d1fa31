package export

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"carillon/internal/safetensors"
	"carillon/methods"
)

// These are the names that PEFT gives an adapter's files.
const (
	adapterConfigFile  = "adapter_config.json"
	adapterWeightsFile = "adapter_model.safetensors"
)

// peftPrefix starts the names of an adapter's tensors, because PEFT wraps the model.
const peftPrefix = "base_model.model."

func init() {
	addFormat("lora", "LORA", writeLoRA, reader{parse: parseLoRA, check: checkLoRA, known: []any{loraConfig{}}})
}

// checkLoRA returns an error if the tensors do not match the LoRA configuration.
func checkLoRA(a AdapterInfo, tensors []safetensors.Tensor) error {
	_, err := a.loraTensors(tensors)
	return err
}

// loraConfig is the adapter_config.json of a LoRA adapter.
type loraConfig struct {
	AlphaPattern      map[string]float64 `json:"alpha_pattern"`
	AutoMapping       any                `json:"auto_mapping"`
	Base              string             `json:"base_model_name_or_path"`
	Bias              string             `json:"bias"`
	ExcludeModules    modules            `json:"exclude_modules"`
	FanInFanOut       bool               `json:"fan_in_fan_out"`
	InferenceMode     bool               `json:"inference_mode"`
	InitLoRAWeights   any                `json:"init_lora_weights"`
	LayersPattern     any                `json:"layers_pattern"`
	LayersToTransform layers             `json:"layers_to_transform"`
	LoRAAlpha         float64            `json:"lora_alpha"`
	LoRADropout       float64            `json:"lora_dropout"`
	ModulesToSave     []string           `json:"modules_to_save"`
	PEFTType          string             `json:"peft_type"`
	R                 int                `json:"r"`
	RankPattern       map[string]int     `json:"rank_pattern"`
	Revision          any                `json:"revision"`
	TargetModules     modules            `json:"target_modules"`
	TargetParameters  []string           `json:"target_parameters"`
	TaskType          *string            `json:"task_type"`
	TrainableTokens   tokenIndices       `json:"trainable_token_indices"`
	UseDoRA           bool               `json:"use_dora"`
	UseRSLoRA         bool               `json:"use_rslora"`
}

// peftDefaults are the remaining options that PEFT 0.21 writes, so that an exported configuration looks like PEFT's own.
// peft_version is left out, because PEFT is not the writer.
var peftDefaults = map[string]any{
	"alora_invocation_tokens": nil, "arrow_config": nil, "corda_config": nil, "ensure_weight_tying": false,
	"eva_config": nil, "kasa_config": nil, "layer_replication": nil,
	"loftq_config": map[string]any{}, "lora_bias": false, "lora_ga_config": nil, "megatron_config": nil,
	"megatron_core": "megatron.core", "monteclora_config": nil, "qalora_group_size": 16,
	"use_bdlora": nil, "use_qalora": false, "velora_config": nil,
}

// MarshalJSON encodes the configuration together with the keys of peftDefaults.
func (c loraConfig) MarshalJSON() ([]byte, error) {
	type plain loraConfig
	return encodeSorted(plain(c), peftDefaults)
}

// modules is a list of module names, or one regular expression, which PEFT writes as a string.
type modules []string

// MarshalJSON writes a regular expression as a string, and names as a sorted list.
func (m modules) MarshalJSON() ([]byte, error) {
	switch {
	case len(m) == 1 && methods.IsExpression(m[0]):
		return json.Marshal(m[0])
	case len(m) == 0:
		return json.Marshal([]string(m)) // PEFT replaces null by its default targets, but not an empty list.
	}
	return json.Marshal(slices.Compact(slices.Sorted(slices.Values(m))))
}

// UnmarshalJSON reads a list or a string. A string is a regular expression, even if it looks like a name.
func (m *modules) UnmarshalJSON(data []byte) error {
	var text string
	err := json.Unmarshal(data, &text)
	isString := err == nil && string(data) != "null"
	if !isString {
		return json.Unmarshal(data, (*[]string)(m))
	}

	if text != methods.AllLinear && !methods.IsExpression(text) {
		text = "(?:" + text + ")"
	}
	*m = modules{text}
	return nil
}

// layers is a list of layer indices. PEFT may write a single index without a list.
type layers []int

// UnmarshalJSON reads a number or a list.
func (l *layers) UnmarshalJSON(data []byte) error {
	var one int
	err := json.Unmarshal(data, &one)
	isNumber := err == nil && string(data) != "null"
	if !isNumber {
		return json.Unmarshal(data, (*[]int)(l))
	}
	*l = layers{one}
	return nil
}

// tokenIndices are token ids by module. PEFT may write only a list, which is for the token embeddings.
type tokenIndices map[string][]int

// inputEmbeddings stands for the module of the token embeddings, until the base model is known.
const inputEmbeddings = "input_embeddings"

// UnmarshalJSON reads a list or an object.
func (t *tokenIndices) UnmarshalJSON(data []byte) error {
	var ids []int
	if json.Unmarshal(data, &ids) != nil {
		return json.Unmarshal(data, (*map[string][]int)(t))
	}

	if len(ids) > 0 {
		*t = tokenIndices{inputEmbeddings: ids}
	}
	return nil
}

// writeLoRA writes a LoRA adapter to dir in PEFT's format. The tensors must have PEFT's names and shapes. Besides the
// LoRA matrices, they include any trained biases, the modules_to_save and a classifier's head.
func writeLoRA(dir string, a AdapterInfo, tensors []safetensors.Tensor) (sum string, err error) {
	byModule, err := a.loraTensors(tensors)
	if err != nil {
		return "", err
	}

	c := a.lora(slices.Sorted(maps.Keys(byModule)))
	c.ModulesToSave = a.modulesToSave(a.LoRA.ModulesToSave, tensors)
	return a.writePEFT(dir, c, tensors)
}

// lora returns the contents of adapter_config.json. adapted lists the full paths of the modules that have LoRA tensors.
// As in PEFT, that list replaces the target "all-linear", whose meaning depends on the model.
func (a AdapterInfo) lora(adapted []string) loraConfig {
	l := a.LoRA
	c := loraConfig{
		AlphaPattern:      l.AlphaPattern,
		RankPattern:       l.RankPattern,
		Base:              a.Base,
		Bias:              cmp.Or(l.Bias, "none"),
		FanInFanOut:       a.FanInFanOut,
		InferenceMode:     true,
		InitLoRAWeights:   true,
		ExcludeModules:    l.ExcludeModules,
		LayersToTransform: l.LayersToTransform,
		LoRAAlpha:         l.LoraAlpha,
		LoRADropout:       l.LoraDropout,
		PEFTType:          "LORA",
		R:                 l.R,
		TargetModules:     l.TargetModules,
		TargetParameters:  l.TargetParameters,
		TaskType:          peftTask(a.TaskType),
		TrainableTokens:   l.TrainableTokenIndices,
		UseDoRA:           l.UseDoRA,
		UseRSLoRA:         l.UseRSLoRA,
	}

	// A multimodal model needs full paths too, because a short name such as q_proj would also match its vision tower. In a
	// mixture of experts, PEFT would extend down_proj to the experts.
	if slices.Contains(l.TargetModules, methods.AllLinear) || a.traits.Multimodal || a.traits.Experts > 0 {
		c.TargetModules = append(modules{}, adapted...)
		c.ExcludeModules = nil
		c.LayersToTransform = nil
	}

	if l.InitLoraWeights == "gaussian" {
		c.InitLoRAWeights = l.InitLoraWeights
	}

	if c.AlphaPattern == nil {
		c.AlphaPattern = map[string]float64{}
	}
	if c.RankPattern == nil {
		c.RankPattern = map[string]int{}
	}
	return c
}

// modulesToSave returns the value of modules_to_save, the modules that are saved in full. It starts with the given
// modules. For a classifier it adds the head as PEFT does: "classifier", "score", and the modules whose names end in
// one of those, such as pre_classifier.
func (a AdapterInfo) modulesToSave(modules []string, tensors []safetensors.Tensor) []string {
	if !a.TaskType.HasHead() {
		return modules
	}

	list := slices.DeleteFunc(slices.Clone(modules), func(m string) bool { return slices.Contains(methods.HeadModules, m) })
	head, _ := splitHead(tensors)
	for _, t := range head {
		module, _, _ := strings.Cut(strings.TrimPrefix(t.Name, peftPrefix), ".")
		if !slices.Contains(list, module) && !slices.Contains(methods.HeadModules, module) {
			list = append(list, module)
		}
	}
	return append(list, methods.HeadModules...)
}

// loraTensors indexes the tensors of target_modules by path, and then by suffix, such as "lora_A.weight". It returns an error
// if a tensor is missing, has the wrong shape, or would not be trained by LoRA.
func (a AdapterInfo) loraTensors(tensors []safetensors.Tensor) (map[string]map[string]safetensors.Tensor, error) {
	method, err := methods.New(a.forMethod())
	if err != nil {
		return nil, err
	}
	l, ok := method.(methods.LoRA)
	if !ok {
		return nil, fmt.Errorf("method %q has no LoRA adapter", a.Method)
	}

	head, _ := splitHead(tensors)
	if err := checkHead(a.TaskType, head); err != nil {
		return nil, err
	}

	byModule := map[string]map[string]safetensors.Tensor{}
	for _, t := range tensors {
		path, suffix, isLoRA := splitLoRAKey(t.Name)
		switch {
		case isLoRA:
			if byModule[path] == nil {
				byModule[path] = map[string]safetensors.Tensor{}
			}
			byModule[path][suffix] = t
		case strings.HasSuffix(t.Name, methods.TrainableTokensSuffix) && l.TrainableTokenIndices != nil:
			// Its shape is checked against the base model.
		case !isTrained(l, t.Name):
			return nil, fmt.Errorf("tensor %q does not belong to a LoRA adapter with bias %q and modules_to_save %q",
				t.Name, l.Bias, l.ModulesToSave)
		}
	}

	for path, have := range byModule {
		if err := checkLoRATensors(l, path, have); err != nil {
			return nil, err
		}
		if l.TargetAt(path) != path {
			delete(byModule, path)
		}
	}
	return byModule, nil
}

// loraSuffixes are the possible endings of a LoRA tensor's name.
var loraSuffixes = []string{"lora_A.weight", "lora_B.weight", "lora_embedding_A", "lora_embedding_B", "lora_magnitude_vector"}

// splitLoRAKey splits a tensor's name in PEFT into the module's path and one of loraSuffixes.
func splitLoRAKey(key string) (path, suffix string, ok bool) {
	name, hasPrefix := strings.CutPrefix(key, peftPrefix)
	if !hasPrefix {
		return "", "", false
	}

	for _, candidate := range loraSuffixes {
		if module, found := strings.CutSuffix(name, "."+candidate); found {
			return module, candidate, true
		}
	}
	return "", "", false
}

// isTrained reports whether key is PEFT's name for a parameter that l trains in full, such as a bias or a head.
func isTrained(l methods.LoRA, key string) bool {
	name, hasPrefix := strings.CutPrefix(key, peftPrefix)
	if !hasPrefix {
		return false
	}

	if path, isBias := strings.CutSuffix(name, ".base_layer.bias"); isBias {
		trainedKey, ok := l.TrainsBias(path)
		return ok && trainedKey == key
	}

	trainedKey, ok := l.Trains(name)
	return ok && trainedKey == key
}

// checkLoRATensors returns an error if the tensors of a module are incomplete or have the wrong shapes.
func checkLoRATensors(l methods.LoRA, path string, have map[string]safetensors.Tensor) error {
	a := have["lora_A.weight"]
	b := have["lora_B.weight"]
	isEmbedding := have["lora_embedding_A"].Name != "" || have["lora_embedding_B"].Name != ""
	if isEmbedding {
		a = have["lora_embedding_A"]
		b = have["lora_embedding_B"]
	}

	m := have["lora_magnitude_vector"]
	needsMagnitude := l.UseDoRA && !isEmbedding
	want := 2
	if needsMagnitude {
		want = 3
	}

	missing := a.Name == "" || b.Name == "" || (needsMagnitude && m.Name == "")
	if missing || len(have) != want {
		return fmt.Errorf("module %q has the tensors %q; expected %d of %q", path, slices.Sorted(maps.Keys(have)), want, loraSuffixes)
	}

	r := l.Rank(l.TargetAt(path))
	if methods.IsExperts(l.TargetAt(path)) && len(a.Shape) == 2 {
		r *= max(1, a.Shape[0]/r) // The number of experts is checked against the base model.
	}
	if len(a.Shape) != 2 || len(b.Shape) != 2 || a.Shape[0] != r || b.Shape[1] != r {
		return fmt.Errorf("tensors %q and %q have shapes %v and %v; expected [r, in] and [out, r], with r = %d",
			a.Name, b.Name, a.Shape, b.Shape, r)
	}
	if needsMagnitude && (len(m.Shape) != 1 || m.Shape[0] != b.Shape[0]) {
		return fmt.Errorf("tensor %q has shape %v; expected [%d]", m.Name, m.Shape, b.Shape[0])
	}
	return nil
}
