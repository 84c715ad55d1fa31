package export

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"carillon/families"
	"carillon/internal/bounded"
	"carillon/internal/safetensors"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/methods"
)

// openHub reads an AdapterHub directory of bottlenecks, with a classifier's head if there is one. A language
// model's head is not read, because it is the base model's frozen head.
func openHub(dir string, config []byte) (AdapterInfo, []safetensors.Tensor, error) {
	c, info, err := parseHub(config)
	if err != nil {
		return AdapterInfo{}, nil, fmt.Errorf("%s: %w", adapterConfigFile, err)
	}

	tensors, err := readWeights(dir, hubWeightsFile, "pytorch_adapter.bin", "save_adapter(dir, name, use_safetensors=True)")
	if err != nil {
		return AdapterInfo{}, nil, err
	}
	if tensors, err = renameHubTensors(tensors, c); err != nil {
		return AdapterInfo{}, nil, fmt.Errorf("%s: %w", hubWeightsFile, err)
	}

	head, err := openHubHead(dir, &info.Settings)
	if err != nil {
		return AdapterInfo{}, nil, err
	}
	return info, append(tensors, head...), nil
}

// parseHub reads AdapterHub's adapter_config.json.
func parseHub(data []byte) (c hubConfig, info AdapterInfo, err error) {
	c.Config = &bottleneckConfig{OriginalLNAfter: true, ResidualBeforeLN: true, Scaling: scaling{number: 1}} // AdapterHub's defaults
	if err := bounded.Unmarshal(data, &c); err != nil {
		return c, info, err
	}

	if c.Config == nil || c.Name == nil || *c.Name == "" {
		return c, info, fmt.Errorf("config or name is missing")
	}
	if err := checkBottleneckKeys(data); err != nil {
		return c, info, err
	}

	b, err := c.Config.recipe()
	if err != nil {
		return c, info, fmt.Errorf("config: %w", err)
	}

	settings := Settings{
		TaskType: taskFromClass(c.ModelType, c.ModelClass),
		Tuning:   job.Tuning{Method: "adapter", Bottleneck: b},
	}
	return c, AdapterInfo{Settings: settings, Base: c.ModelName}, nil
}

// checkBottleneckKeys rejects unknown options in AdapterHub's adapter_config.json. It ignores empty ones, such as null.
func checkBottleneckKeys(data []byte) error {
	var c struct{ Config json.RawMessage }
	if err := bounded.Unmarshal(data, &c); err != nil {
		return err
	}

	// The JSON of an empty configuration omits "architecture".
	unknown, err := unknownKeys(c.Config, bottleneckConfig{}, map[string]any{"architecture": nil})
	if len(unknown) > 0 {
		return fmt.Errorf("config: unknown key %.100q", unknown[0])
	}
	return err
}

// taskFromClass returns the task of a class in transformers. It returns "" for a ...ForSequenceClassification class,
// where only the number of the head's outputs tells classification from regression.
func taskFromClass(modelType, class string) tasks.Task {
	// ForConditionalGeneration names both encoder-decoder models and decoders with a vision tower.
	generation := "ForCausalLM"
	if families.ByModelType[modelType].IsEncoderDecoder() {
		generation = "ForSeq2SeqLM"
	}
	class = strings.NewReplacer("LMHeadModel", "ForCausalLM", "ForConditionalGeneration", generation).Replace(class)

	for _, task := range []tasks.Task{tasks.CausalLM, tasks.MaskedLM, tasks.Seq2SeqLM, tasks.TokenCls} {
		if strings.HasSuffix(class, task.HF().Class) {
			return task
		}
	}

	return ""
}

// renameHubTensors converts AdapterHub's tensor names to Carillon's. AdapterHub stores the layer norm before a
// bottleneck under two names, so the duplicate, adapter_down.0, is dropped.
func renameHubTensors(tensors []safetensors.Tensor, c hubConfig) (out []safetensors.Tensor, err error) {
	family, ok := families.ByModelType[c.ModelType]
	if !ok {
		return nil, fmt.Errorf("model_type is %q; expected one of %q", c.ModelType, slices.Sorted(maps.Keys(families.ByModelType)))
	}

	infix := ".adapters." + *c.Name + "."
	for _, t := range tensors {
		place, rest, ok := strings.Cut(t.Name, infix)
		if !ok {
			return nil, fmt.Errorf("tensor %q is not part of adapter %s", t.Name, *c.Name)
		}
		if c.Config.LNBefore && strings.HasPrefix(rest, "adapter_down.0.") {
			continue
		}

		// T5's parameter names have no common prefix, but AdapterHub's own classes add "transformer." to them.
		if family.Root == "" {
			place = strings.TrimPrefix(place, "transformer.")
		}
		t.Name = family.Root + strings.TrimPrefix(place, family.Root) + ".adapters." + methods.AdapterName + "." + rest
		out = append(out, t)
	}
	return out, nil
}

// openHubHead reads a classifier's head from an AdapterHub directory, and sets the task and the labels in settings.
// It returns no tensors if there is no such head.
func openHubHead(dir string, settings *Settings) ([]safetensors.Tensor, error) {
	data, err := bounded.ReadFile(filepath.Join(dir, hubHeadConfigFile), bounded.Config)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}

	numbers, err := parseHubHead(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", hubHeadConfigFile, err)
	}

	tensors, err := readWeights(dir, hubHeadFile, "pytorch_model_head.bin", "save_adapter(dir, name, use_safetensors=True)")
	if err != nil {
		return nil, err
	}
	head, _ := splitHead(tensors)
	if len(head) == 0 {
		return nil, nil
	}

	if settings.TaskType, settings.Labels, err = headTask(settings.TaskType, head); err != nil {
		return nil, fmt.Errorf("%s: %w", hubHeadFile, err)
	}
	nameLabels(settings.Labels, numbers)
	return head, nil
}

// parseHubHead returns the label2id of head_config.json.
func parseHubHead(data []byte) (map[string]int, error) {
	var c struct {
		Config json.RawMessage `json:"config"`
		Labels map[string]int  `json:"label2id"`
	}
	if err := bounded.Unmarshal(data, &c); err != nil {
		return nil, err
	}
	if !emptyValues[string(c.Config)] {
		return nil, errors.New("AdapterHub's own heads are not supported; expected the head of a ...ForSequenceClassification model")
	}
	return c.Labels, nil
}

// nameLabels overwrites labels with the names in numbers (label2id), if both have the same length.
func nameLabels(labels []string, numbers map[string]int) {
	if len(numbers) != len(labels) {
		return
	}

	for name, i := range numbers {
		if i >= 0 && i < len(labels) {
			labels[i] = name
		}
	}
}
