package export

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"carillon/internal/bounded"
	"carillon/job"
	"carillon/methods"
)

// unsupportedKeys are PEFT's LoRA options that change what an adapter computes, and that Carillon does not implement.
var unsupportedKeys = []string{
	"alora_invocation_tokens", "arrow_config", "kasa_config", "layer_replication",
	"layers_pattern", "lora_bias", "monteclora_config",
	"use_bdlora", "use_qalora", "velora_config",
}

// emptyValues are the JSON values that leave an option unset.
var emptyValues = map[string]bool{"": true, "null": true, "false": true, "{}": true, "[]": true, `""`: true}

// plainInit lists the values of init_lora_weights that leave the base model's weights unchanged. The others (pissa,
// olora, corda, …) change them, so that the adapter belongs to a different base model.
var plainInit = []string{"", "null", "true", "false", `"gaussian"`, `"orthogonal"`, `"eva"`}

// parseLoRA reads adapter_config.json of a LoRA adapter.
func parseLoRA(data []byte) (AdapterInfo, error) {
	var keys map[string]json.RawMessage
	if err := json.Unmarshal(data, &keys); err != nil {
		return AdapterInfo{}, err
	}

	for _, key := range unsupportedKeys {
		if v := string(keys[key]); !emptyValues[v] {
			return AdapterInfo{}, fmt.Errorf("%s is %s, which is not supported", key, v)
		}
	}
	if v := string(keys["init_lora_weights"]); !slices.Contains(plainInit, v) {
		return AdapterInfo{}, fmt.Errorf("init_lora_weights is %s, which changes the base model; "+
			"convert the adapter with PEFT's path_initial_model_for_weight_conversion", v)
	}

	c := loraConfig{R: 8, LoRAAlpha: 8, Bias: "none"} // PEFT's defaults
	if err := bounded.Unmarshal(data, &c); err != nil {
		return AdapterInfo{}, err
	}
	return c.info()
}

// info converts PEFT's configuration to a recipe's settings.
func (c loraConfig) info() (AdapterInfo, error) {
	task, err := taskFromPEFT(c.TaskType)
	if err != nil {
		return AdapterInfo{}, err
	}
	if len(c.TargetModules)+len(c.TargetParameters) == 0 {
		return AdapterInfo{}, fmt.Errorf("target_modules is empty; expected names of modules")
	}

	l := &job.LoRA{
		R:                 c.R,
		LoraAlpha:         c.LoRAAlpha,
		LoraDropout:       c.LoRADropout,
		Bias:              c.Bias,
		TargetModules:     c.TargetModules,
		TargetParameters:  c.TargetParameters,
		ExcludeModules:    c.ExcludeModules,
		LayersToTransform: c.LayersToTransform,
		RankPattern:       c.RankPattern,
		AlphaPattern:      c.AlphaPattern,
		UseDoRA:           c.UseDoRA,
		UseRSLoRA:         c.UseRSLoRA,
		ModulesToSave:     extraModulesToSave(c.ModulesToSave, task.HasHead()),

		TrainableTokenIndices: c.TrainableTokens,
	}
	return AdapterInfo{
		Settings:    Settings{Tuning: job.Tuning{Method: "lora", LoRA: l}, TaskType: task},
		Base:        c.Base,
		FanInFanOut: c.FanInFanOut,
	}, nil
}

// extraModulesToSave returns modules without duplicates, and without those that PEFT adds by itself. For a classifier,
// PEFT adds every module whose name ends in "classifier" or "score".
func extraModulesToSave(modules []string, isClassifier bool) (list []string) {
	for _, m := range modules {
		hasHeadName := slices.ContainsFunc(methods.HeadModules, func(end string) bool { return strings.HasSuffix(m, end) })
		isAddedByPEFT := isClassifier && hasHeadName
		if !isAddedByPEFT && !slices.Contains(list, m) {
			list = append(list, m)
		}
	}
	return list
}
