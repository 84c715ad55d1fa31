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

// The names that PEFT gives an adapter's files.
const (
	adapterConfigFile  = "adapter_config.json"
	adapterWeightsFile = "adapter_model.safetensors"
)

// peftPrefix starts the keys of an adapter's tensors, because PEFT wraps the model.
const peftPrefix = "base_model.model."

var _ = addFormat("lora", "LORA", writeLoRA, reader{parse: parseLoRA, check: func(a AdapterInfo, tensors []safetensors.Tensor) error {
	_, err := a.loraTensors(tensors)
	return err
}})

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
	TaskType          *string            `json:"task_type"`
	UseDoRA           bool               `json:"use_dora"`
	UseRSLoRA         bool               `json:"use_rslora"`
}

// peftDefaults are the other keys that PEFT 0.21 writes, so that our directories are like
// its own. peft_version is left out, because PEFT did not write them.
var peftDefaults = map[string]any{
	"alora_invocation_tokens": nil, "arrow_config": nil, "corda_config": nil, "ensure_weight_tying": false,
	"eva_config": nil, "kasa_config": nil, "layer_replication": nil,
	"loftq_config": map[string]any{}, "lora_bias": false, "lora_ga_config": nil, "megatron_config": nil,
	"megatron_core": "megatron.core", "monteclora_config": nil, "qalora_group_size": 16,
	"target_parameters": nil, "trainable_token_indices": nil, "use_bdlora": nil,
	"use_qalora": false, "velora_config": nil,
}

// MarshalJSON adds the other keys that PEFT writes.
func (c loraConfig) MarshalJSON() ([]byte, error) {
	type plain loraConfig
	return sorted(plain(c), peftDefaults)
}

// modules is a list of names, or one regular expression, which PEFT writes as text.
type modules []string

// MarshalJSON writes an expression as text, and names in order.
func (m modules) MarshalJSON() ([]byte, error) {
	switch {
	case len(m) == 1 && methods.IsExpression(m[0]):
		return json.Marshal(m[0])
	case len(m) == 0:
		return []byte("null"), nil
	}
	return json.Marshal(slices.Compact(slices.Sorted(slices.Values(m))))
}

// UnmarshalJSON reads either. A text is an expression even if it looks like a name.
func (m *modules) UnmarshalJSON(data []byte) error {
	var text string
	if json.Unmarshal(data, &text) != nil || string(data) == "null" {
		return json.Unmarshal(data, (*[]string)(m))
	}
	if text != methods.AllLinear && !methods.IsExpression(text) {
		text = "(?:" + text + ")"
	}
	*m = modules{text}
	return nil
}

// layers are numbers of layers. PEFT may write a single one without a list.
type layers []int

// UnmarshalJSON reads one or several.
func (l *layers) UnmarshalJSON(data []byte) error {
	var one int
	if json.Unmarshal(data, &one) != nil || string(data) == "null" {
		return json.Unmarshal(data, (*[]int)(l))
	}
	*l = layers{one}
	return nil
}

// writeLoRA makes dir a PEFT directory of a LoRA adapter. The tensors have PEFT's keys
// and shapes. They hold each adapted module's weights, the biases and modules that are trained
// beside them, and a classifier's head.
func writeLoRA(dir string, a AdapterInfo, tensors []safetensors.Tensor) (sum string, err error) {
	byModule, err := a.loraTensors(tensors)
	if err != nil {
		return "", err
	}
	c := a.lora(slices.Sorted(maps.Keys(byModule)))
	c.ModulesToSave = a.modulesToSave(a.LoRA.ModulesToSave, tensors)
	return a.writePEFT(dir, c, tensors)
}

// lora returns the configuration. Instead of all-linear it lists each linear layer, as
// PEFT does, because another model has others.
func (a AdapterInfo) lora(adapted []string) loraConfig {
	l := a.LoRA
	c := loraConfig{
		AlphaPattern: l.AlphaPattern, RankPattern: l.RankPattern,
		Base: a.Base, Bias: cmp.Or(l.Bias, "none"), FanInFanOut: a.FanInFanOut, InferenceMode: true, InitLoRAWeights: true,
		ExcludeModules: l.ExcludeModules, LayersToTransform: l.LayersToTransform,
		LoRAAlpha: l.LoraAlpha, LoRADropout: l.LoraDropout, PEFTType: "LORA", R: l.R,
		TargetModules: l.TargetModules, TaskType: peftTask(a.TaskType), UseDoRA: l.UseDoRA, UseRSLoRA: l.UseRSLoRA,
	}
	if slices.Contains(l.TargetModules, methods.AllLinear) || a.traits.Multimodal { // a tower has modules of the same names
		c.TargetModules = adapted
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

// modulesToSave returns the modules that are saved in full. For a classifier, PEFT adds its
// heads, and modules whose names end as theirs do.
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

// loraTensors returns the LoRA tensors of each module, by the module's path and the end
// of the key. It is an error if one is missing or does not fit the others, or if there is
// a tensor that method lora would not train.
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
		path, end, ok := splitLoRAKey(t.Name)
		switch {
		case ok && byModule[path] == nil:
			byModule[path] = map[string]safetensors.Tensor{end: t}
		case ok:
			byModule[path][end] = t
		case !isTrained(l, t.Name):
			return nil, fmt.Errorf("tensor %q does not belong to a LoRA adapter with bias %q and modules_to_save %q",
				t.Name, l.Bias, l.ModulesToSave)
		}
	}
	for path, have := range byModule {
		if err := checkLoRATensors(l, path, have); err != nil {
			return nil, err
		}
	}
	return byModule, nil
}

// loraSuffixes are the ends of the keys of LoRA tensors.
var loraSuffixes = []string{"lora_A.weight", "lora_B.weight", "lora_embedding_A", "lora_embedding_B", "lora_magnitude_vector"}

// splitLoRAKey splits a key into a module's path and the end.
func splitLoRAKey(key string) (path, end string, ok bool) {
	path, ok = strings.CutPrefix(key, peftPrefix)
	if !ok {
		return "", "", false
	}
	for _, end := range loraSuffixes {
		if path, ok := strings.CutSuffix(path, "."+end); ok {
			return path, end, true
		}
	}
	return "", "", false
}

// isTrained reports whether a method trains the model's own parameter with this key.
func isTrained(l methods.LoRA, key string) bool {
	name, ours := strings.CutPrefix(key, peftPrefix)
	if path, ok := strings.CutSuffix(name, ".base_layer.bias"); ok {
		again, ok := l.TrainsBias(path)
		return ours && ok && again == key
	}
	again, ok := l.Trains(name)
	return ours && ok && again == key
}

// checkLoRATensors returns an error if the tensors of a module are incomplete or do not
// fit.
func checkLoRATensors(l methods.LoRA, path string, have map[string]safetensors.Tensor) error {
	a := have["lora_A.weight"]
	b := have["lora_B.weight"]
	want := 2
	if have["lora_embedding_A"].Name != "" || have["lora_embedding_B"].Name != "" {
		a = have["lora_embedding_A"]
		b = have["lora_embedding_B"]
	} else if l.UseDoRA {
		want = 3
	}
	if a.Name == "" || b.Name == "" || len(have) != want || want == 3 && have["lora_magnitude_vector"].Name == "" {
		return fmt.Errorf("module %q has the tensors %q; expected %d of %q", path, slices.Sorted(maps.Keys(have)), want, loraSuffixes)
	}
	r := l.Rank(path)
	if len(a.Shape) != 2 || len(b.Shape) != 2 || a.Shape[0] != r || b.Shape[1] != r {
		return fmt.Errorf("tensors %q and %q have shapes %v and %v; expected [r, in] and [out, r], with r = %d",
			a.Name, b.Name, a.Shape, b.Shape, r)
	}
	if m := have["lora_magnitude_vector"]; want == 3 && (len(m.Shape) != 1 || m.Shape[0] != b.Shape[0]) {
		return fmt.Errorf("tensor %q has shape %v; expected [%d]", m.Name, m.Shape, b.Shape[0])
	}
	return nil
}
