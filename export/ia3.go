package export

import (
	"fmt"
	"slices"
	"strings"

	"carillon/internal/bounded"
	"carillon/internal/safetensors"
	"carillon/job"
	"carillon/methods"
)

// ia3Config is the adapter_config.json of an IA3 adapter.
type ia3Config struct {
	AutoMapping    any      `json:"auto_mapping"`
	Base           string   `json:"base_model_name_or_path"`
	ExcludeModules modules  `json:"exclude_modules"`
	FanInFanOut    bool     `json:"fan_in_fan_out"`
	FeedForward    modules  `json:"feedforward_modules"`
	InferenceMode  bool     `json:"inference_mode"`
	Init           bool     `json:"init_ia3_weights"`
	ModulesToSave  []string `json:"modules_to_save"`
	PEFTType       string   `json:"peft_type"`
	Revision       any      `json:"revision"`
	TargetModules  modules  `json:"target_modules"`
	TaskType       *string  `json:"task_type"`
}

func init() {
	addFormat("ia3", "IA3", writeIA3, reader{parse: parseIA3, check: checkIA3, known: []any{ia3Config{}}})
}

// checkIA3 returns an error if the tensors do not form an IA3 adapter.
func checkIA3(a AdapterInfo, tensors []safetensors.Tensor) error {
	_, _, err := a.ia3Targets(tensors)
	return err
}

const ia3Suffix = ".ia3_l"

// writeIA3 writes an IA3 adapter to dir in PEFT's format. Each target has a tensor
// <path>.ia3_l with a factor for each output, [out, 1], or for each input, [1, in]. A
// classifier's head is stored in the same file.
func writeIA3(dir string, a AdapterInfo, tensors []safetensors.Tensor) (sum string, err error) {
	outputs, inputs, err := a.ia3Targets(tensors)
	if err != nil {
		return "", err
	}

	c := ia3Config{
		Base:          a.Base,
		FanInFanOut:   a.FanInFanOut,
		InferenceMode: true,
		Init:          true,
		PEFTType:      "IA3",
		ModulesToSave: a.modulesToSave(nil, tensors),
		TaskType:      peftTask(a.TaskType),
	}

	s := a.IA3
	namesTargets := s != nil && len(s.TargetModules) > 0 && !slices.Contains(s.TargetModules, methods.AllLinear)
	if namesTargets && !a.traits.Multimodal {
		c.TargetModules = s.TargetModules
		c.FeedForward = s.FeedforwardModules
	} else {
		c.TargetModules = slices.Concat(outputs, inputs)
		c.FeedForward = inputs
	}
	if c.FeedForward == nil {
		c.FeedForward = modules{} // For null, PEFT would look up its own defaults.
	}

	return a.writePEFT(dir, c, tensors)
}

// ia3Targets returns the paths of the modules whose outputs IA3 scales, and of those whose inputs it scales. A tensor that
// belongs neither to IA3 nor to a head is an error.
func (a AdapterInfo) ia3Targets(tensors []safetensors.Tensor) (outputs, inputs []string, err error) {
	head, rest := splitHead(tensors)
	if err := checkHead(a.TaskType, head); err != nil {
		return nil, nil, err
	}

	for _, t := range rest {
		path, ok := strings.CutSuffix(strings.TrimPrefix(t.Name, peftPrefix), ia3Suffix)
		switch {
		case !ok || !strings.HasPrefix(t.Name, peftPrefix):
			return nil, nil, fmt.Errorf("tensor %q does not belong to an IA3 adapter; expected %s<module>%s", t.Name, peftPrefix, ia3Suffix)
		case len(t.Shape) == 2 && t.Shape[1] == 1:
			outputs = append(outputs, path)
		case len(t.Shape) == 2 && t.Shape[0] == 1:
			inputs = append(inputs, path)
		default:
			return nil, nil, fmt.Errorf("tensor %q has shape %v; expected [out, 1] or [1, in]", t.Name, t.Shape)
		}
	}
	return outputs, inputs, nil
}

// parseIA3 reads adapter_config.json of an IA3 adapter.
func parseIA3(data []byte) (info AdapterInfo, err error) {
	var c ia3Config
	if err := bounded.Unmarshal(data, &c); err != nil {
		return info, err
	}

	task, err := taskFromPEFT(c.TaskType)
	if err != nil {
		return info, err
	}
	if extra := extraModulesToSave(c.ModulesToSave, task.HasHead()); len(c.ExcludeModules) > 0 || len(extra) > 0 {
		return info, fmt.Errorf("exclude_modules is %q and modules_to_save %q, which are not supported for IA3", c.ExcludeModules, extra)
	}

	s := &job.IA3{TargetModules: c.TargetModules, FeedforwardModules: c.FeedForward}
	info = AdapterInfo{
		Settings:    Settings{Tuning: job.Tuning{Method: "ia3", IA3: s}, TaskType: task},
		Base:        c.Base,
		FanInFanOut: c.FanInFanOut,
	}

	_, err = methods.New(info.forMethod())
	return info, err
}
