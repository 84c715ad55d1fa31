package inspect

import (
	"encoding/json"
	"path/filepath"
	"slices"
	"strings"

	"carillon/export"
	"carillon/families/decoder"
	"carillon/internal/bounded"
	"carillon/internal/safetensors"
)

// describeAdapter fills in the report for an adapter. For an unsupported adapter it sets r.Problem, and still
// fills in the fields that it can read.
func describeAdapter(r *Report) error {
	r.Kind = Adapter
	r.setProblem(r.readWeights())

	data, err := bounded.ReadFile(filepath.Join(r.Dir, "adapter_config.json"), bounded.Config)
	if err != nil {
		return err
	}

	var keys struct {
		PEFT string `json:"peft_type"`
		Base string `json:"base_model_name_or_path"`
		Hub  string `json:"model_name"`
	}
	r.setProblem(json.Unmarshal(data, &keys))

	r.Format = "PEFT"
	r.Base = keys.Base
	if keys.PEFT == "" {
		r.Format = "AdapterHub"
		r.Base = keys.Hub
	}

	info, tensors, err := export.Open(r.Dir)
	if err != nil {
		r.Method = keys.PEFT
		r.setProblem(err)
		return nil
	}

	r.Method = info.Method
	r.Task = info.TaskType
	r.Labels = info.Labels
	r.Threshold = info.Threshold
	r.Multimodal = slices.ContainsFunc(tensors, func(t safetensors.Tensor) bool {
		return strings.Contains(t.Name, decoder.TextRoot)
	})
	r.BaseSHA256 = info.BaseSHA256
	r.BaseBits = info.BaseBits

	if _, r.InitSHA256, err = export.EncodeInitFile(tensors); err != nil {
		return err
	}
	r.Section, err = info.Section()
	return err
}

// describeClassifier fills in the report for a classifier that was trained with `method: feature`.
func describeClassifier(r *Report) error {
	r.Kind = Classifier
	r.Method = "feature"
	r.setProblem(r.readWeights())

	data, err := bounded.ReadFile(filepath.Join(r.Dir, "feature.json"), bounded.Config)
	if err != nil {
		return err
	}

	var keys struct {
		Base      string   `json:"base_model"`
		BaseHash  string   `json:"base_sha256"`
		BaseBits  int      `json:"base_bits"`
		Labels    []string `json:"labels"`
		Threshold float64  `json:"threshold"`
	}
	r.setProblem(json.Unmarshal(data, &keys))

	r.Base = keys.Base
	r.BaseSHA256 = keys.BaseHash
	r.BaseBits = keys.BaseBits
	r.Labels = keys.Labels
	r.Threshold = keys.Threshold
	if json.Valid(data) {
		r.Section = data
	}
	return nil
}
