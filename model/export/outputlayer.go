package export

import (
	"encoding/json"
	"fmt"

	"carillon/internal/safetensors"
	"carillon/job"
)

// outputLayerType is the peft_type of an output layer that was trained alone. It is ours:
// PEFT has no such method, and refuses it.
const outputLayerType = "CARILLON_OUTPUT_LAYER"

var _ = addFormat("feature", outputLayerType, writeOutputLayer, reader{parseOutputLayer, checkOutputLayer})

// outputLayerName is the name of the only tensor in such a directory.
const outputLayerName = "lm_head.weight"

// outputLayerConfig is its adapter_config.json.
type outputLayerConfig struct {
	Base     string  `json:"base_model_name_or_path"`
	PEFTType string  `json:"peft_type"`
	TaskType *string `json:"task_type"`
}

// writeOutputLayer writes to dir what method feature trains for text generation: the
// output layer [vocabulary, width], as lm_head.weight.
func writeOutputLayer(dir string, a AdapterInfo, tensors []safetensors.Tensor) (sum string, err error) {
	if err := checkOutputLayer(a, tensors); err != nil {
		return "", err
	}
	return a.writePEFT(dir, outputLayerConfig{a.Base, outputLayerType, peftTask(a.Spec.TaskType)}, tensors)
}

func checkOutputLayer(_ AdapterInfo, tensors []safetensors.Tensor) error {
	if len(tensors) != 1 || tensors[0].Name != outputLayerName || len(tensors[0].Shape) != 2 {
		return fmt.Errorf("%d tensors; expected %s alone, [vocabulary, width]", len(tensors), outputLayerName)
	}
	return nil
}

// parseOutputLayer reads the adapter_config.json that writeOutputLayer writes.
func parseOutputLayer(config []byte) (info AdapterInfo, err error) {
	var c outputLayerConfig
	if err := json.Unmarshal(config, &c); err != nil {
		return info, err
	}
	task, err := taskFromPEFT(c.TaskType)
	if err == nil && task.Output() != job.NextTokens && task.Output() != job.TargetTokens {
		err = fmt.Errorf("peft_type %s is for task_type %q; expected %s or %s", outputLayerType, task, "CAUSAL_LM", "SEQ_2_SEQ_LM")
	}
	spec := job.Spec{Method: "feature", BaseModel: c.Base, TaskType: task, Feature: &job.Feature{Pooling: "mean"}}
	return AdapterInfo{Base: c.Base, Spec: spec}, err
}
