package export

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"carillon/families"
	"carillon/internal/exportdir"
	"carillon/internal/safetensors"
	"carillon/job"
	"carillon/methods"
)

// These are the names that AdapterHub gives an adapter's files. It loads an exported adapter with
// load_adapter(dir, use_safetensors=True).
const (
	hubWeightsFile    = "adapter.safetensors"
	hubHeadFile       = "model_head.safetensors"
	hubHeadConfigFile = "head_config.json"
	hubVersion        = "adapters.1.3.0" // the version of AdapterHub's library whose format is written
)

func init() {
	// Readers are registered by the peft_type in adapter_config.json. AdapterHub's files have none, so register only
	// the writer. openAs recognizes these adapters itself.
	addFormat("adapter", "", writeHub, reader{})
}

// hubConfig is the contents of AdapterHub's adapter_config.json.
type hubConfig struct {
	Config     *bottleneckConfig `json:"config"`
	HiddenSize int               `json:"hidden_size"`
	ModelClass string            `json:"model_class"`
	ModelName  string            `json:"model_name"`
	ModelType  string            `json:"model_type"`
	Name       *string           `json:"name"`
	Version    string            `json:"version"`
}

// hubHeadConfig is the contents of AdapterHub's head_config.json.
type hubHeadConfig struct {
	hubConfig
	Labels    map[string]int `json:"label2id"`
	NumLabels int            `json:"num_labels"`
}

// bottleneckConfig is AdapterHub's configuration of a bottleneck.
type bottleneckConfig struct {
	ResidualInNorm   bool    `json:"adapter_residual_before_ln"`
	CrossAdapter     bool    `json:"cross_adapter"`
	Dropout          decimal `json:"dropout"`
	InitWeights      string  `json:"init_weights"`
	InitSeed         any     `json:"init_weights_seed"`
	Invertible       any     `json:"inv_adapter"`
	InvertibleFactor any     `json:"inv_adapter_reduction_factor"`
	Parallel         bool    `json:"is_parallel"`
	LeaveOut         []int   `json:"leave_out"`
	LNAfter          bool    `json:"ln_after"`
	LNBefore         bool    `json:"ln_before"`
	AfterAttention   bool    `json:"mh_adapter"`
	NonLinearity     string  `json:"non_linearity"`
	OriginalLNAfter  bool    `json:"original_ln_after"`
	OriginalLNBefore bool    `json:"original_ln_before"`
	AfterFeedForward bool    `json:"output_adapter"`
	PHM              bool    `json:"phm_layer"`
	ReductionFactor  factors `json:"reduction_factor"`
	ResidualBeforeLN bool    `json:"residual_before_ln"`
	Scaling          scaling `json:"scaling"`
	StochasticDepth  decimal `json:"stochastic_depth"`
	Gating           bool    `json:"use_gating"`
	Architecture     *string `json:"architecture,omitempty"` // null for a bottleneck
}

// phmDefaults are AdapterHub's defaults for PHM (Compacter) layers, which Carillon does not support.
var phmDefaults = map[string]any{
	"factorized_phm_W": true, "factorized_phm_rule": false, "hypercomplex_nonlinearity": "glorot-uniform", "learn_phm": true,
	"phm_bias": true, "phm_c_init": "normal", "phm_dim": 4, "phm_init_range": 0.0001, "phm_rank": 1, "shared_W_phm": false,
	"shared_phm_rule": true,
}

// MarshalJSON encodes the configuration together with the keys of phmDefaults.
func (c bottleneckConfig) MarshalJSON() ([]byte, error) {
	type plain bottleneckConfig
	return encodeSorted(plain(c), phmDefaults)
}

// decimal is a number with a decimal point: AdapterHub distinguishes 1.0 from 1.
type decimal float64

// MarshalJSON writes 1 as 1.0.
func (d decimal) MarshalJSON() ([]byte, error) {
	text := strconv.FormatFloat(float64(d), 'f', -1, 64)
	if !strings.Contains(text, ".") {
		text += ".0"
	}
	return []byte(text), nil
}

// scaling is the factor of a bottleneck's output: either a fixed number, or "learned" or "channel" if it is trained.
type scaling struct {
	number  decimal
	learned string
}

// MarshalJSON writes a string for a learned scaling, and a number otherwise.
func (s scaling) MarshalJSON() ([]byte, error) {
	if s.learned != "" {
		return json.Marshal(s.learned)
	}
	return s.number.MarshalJSON()
}

// UnmarshalJSON reads a string or a number.
func (s *scaling) UnmarshalJSON(b []byte) error {
	if len(b) > 0 && b[0] == '"' {
		return json.Unmarshal(b, &s.learned)
	}
	return json.Unmarshal(b, (*float64)(&s.number))
}

// factors holds the reduction factors, by which a bottleneck is narrower than the model's hidden size: a default for
// all layers, and exceptions for single layers.
type factors struct {
	all  float64
	each map[string]float64
}

const otherLayers = "default"

// MarshalJSON writes a single number if no layer has its own factor, and otherwise a map.
func (f factors) MarshalJSON() ([]byte, error) {
	if len(f.each) == 0 {
		return json.Marshal(f.all)
	}

	keys := map[string]float64{otherLayers: f.all}
	maps.Copy(keys, f.each)
	return json.Marshal(keys)
}

// UnmarshalJSON reads a number or a map.
func (f *factors) UnmarshalJSON(b []byte) error {
	if len(b) == 0 || b[0] != '{' {
		return json.Unmarshal(b, &f.all)
	}

	if err := json.Unmarshal(b, &f.each); err != nil {
		return err
	}
	f.all = f.each[otherLayers]
	delete(f.each, otherLayers)
	return nil
}

// writeHub writes bottleneck adapters to dir in AdapterHub's format. A classifier's head gets separate files. A
// head that was not trained belongs to the base model, and is not written.
func writeHub(dir string, a AdapterInfo, tensors []safetensors.Tensor) (sum string, err error) {
	head, bottlenecks := splitHead(tensors)
	if err := checkHead(a.TaskType, head); err != nil {
		return "", err
	}

	c, err := a.adapterHubConfig(bottlenecks)
	if err != nil {
		return "", err
	}

	err = exportdir.Write(dir, exportdir.Adapter, func(tmp string) error {
		if sum, err = writeWeights(filepath.Join(tmp, hubWeightsFile), bottlenecks); err != nil {
			return err
		}
		if err := writeConfig(filepath.Join(tmp, adapterConfigFile), c); err != nil {
			return err
		}
		if err := a.writeMetadata(tmp); err != nil {
			return err
		}
		if len(head) == 0 {
			return nil
		}

		// With a head, the hash of both weights files replaces that of the first.
		sum, err = a.writeHead(tmp, c, head)
		return err
	})
	return sum, err
}

// writeHead adds a classifier's head to dir, and returns the hash of the adapter's and the head's weights.
func (a AdapterInfo) writeHead(dir string, c hubConfig, head []safetensors.Tensor) (sum string, err error) {
	if _, err := writeWeights(filepath.Join(dir, hubHeadFile), head); err != nil {
		return "", err
	}
	if err := writeConfig(filepath.Join(dir, hubHeadConfigFile), a.hubHead(c)); err != nil {
		return "", err
	}
	return WeightsSHA256(dir)
}

func writeConfig(path string, config any) error {
	text, err := encodeSorted(config, nil)
	if err != nil {
		return err
	}
	return os.WriteFile(path, text, 0o644)
}

// adapterHubConfig returns the contents of AdapterHub's adapter_config.json.
func (a AdapterInfo) adapterHubConfig(tensors []safetensors.Tensor) (c hubConfig, err error) {
	if a.Bottleneck == nil {
		return c, fmt.Errorf("the job has no section bottleneck")
	}
	for _, t := range tensors {
		if !strings.Contains(t.Name, ".adapters."+methods.AdapterName+".") {
			return c, fmt.Errorf("tensor %q is not part of a bottleneck", t.Name)
		}
	}

	name := methods.AdapterName
	c = hubConfig{
		HiddenSize: a.traits.Width,
		ModelName:  a.Base,
		ModelType:  a.modelType,
		Name:       &name,
		Version:    hubVersion,
	}
	if c.ModelClass, err = className(c.ModelType, a.classSuffix(c.ModelType)); err != nil {
		return c, err
	}

	c.Config = bottleneckOf(*a.Bottleneck, c.HiddenSize)
	return c, nil
}

// classSuffix returns the suffix of the model's class in transformers, such as ForCausalLM.
func (a AdapterInfo) classSuffix(modelType string) string {
	if f, ok := families.ByModelType[modelType]; ok && !a.TaskType.HasHead() {
		return f.Heads[0]
	}
	return a.TaskType.HF().Class
}

// hubHead returns the contents of AdapterHub's head_config.json. The task must have a head. The keys config and name
// are null, which marks the head of a transformers class, as opposed to one of AdapterHub's own heads.
func (a AdapterInfo) hubHead(c hubConfig) hubHeadConfig {
	c.Config = nil
	c.Name = nil

	labels := writerFor(a.TaskType).labels(a.Settings)
	h := hubHeadConfig{hubConfig: c, Labels: map[string]int{}, NumLabels: len(labels)}
	for i, label := range labels {
		h.Labels[label] = i
	}

	return h
}

// bottleneckOf converts a recipe's bottleneck section to AdapterHub's configuration. width is the model's hidden size.
func bottleneckOf(b job.Bottleneck, width int) *bottleneckConfig {
	a := methods.NewAdapter(b)
	c := &bottleneckConfig{
		AfterFeedForward: true,
		AfterAttention:   a.Architecture == "double_seq_bn",
		Parallel:         a.Architecture == "par_bn",
		ReductionFactor:  factors{all: a.ReductionFactor, each: a.ReductionFactors},
		LeaveOut:         append([]int{}, a.LeaveOut...),
		NonLinearity:     a.NonLinearity,
		InitWeights:      a.InitWeights,
		Scaling:          scaling{number: decimal(a.Scaling), learned: a.LearnScaling},
		LNBefore:         a.LNBefore,
		LNAfter:          a.LNAfter,
		CrossAdapter:     a.CrossAdapter,
		OriginalLNBefore: a.OriginalLNBefore,
		OriginalLNAfter:  true,
		ResidualBeforeLN: a.ResidualBeforeLN,
	}

	if a.Size > 0 {
		c.ReductionFactor = factors{all: reductionFactorFor(width, a.Size)}
	}
	return c
}

// reductionFactorFor returns a factor with floor(width / factor) = size, which is how AdapterHub computes the size of
// a bottleneck.
func reductionFactorFor(width, size int) float64 {
	if width%size == 0 {
		return float64(width / size)
	}
	return float64(width) / (float64(size) + 0.5)
}

// recipe converts the configuration to a recipe's bottleneck section. It returns an error for unsupported options.
func (c bottleneckConfig) recipe() (*job.Bottleneck, error) {
	unsupported := []struct {
		key string
		set bool
	}{
		{"architecture", c.Architecture != nil},
		{"adapter_residual_before_ln", c.ResidualInNorm},
		{"dropout", c.Dropout != 0},
		{"inv_adapter", c.Invertible != nil},
		{"phm_layer", c.PHM},
		{"stochastic_depth", c.StochasticDepth != 0},
		{"use_gating", c.Gating},
		{"mh_adapter together with is_parallel", c.AfterAttention && c.Parallel},
	}
	for _, option := range unsupported {
		if option.set {
			return nil, fmt.Errorf("%s is set, which is not supported", option.key)
		}
	}

	if !c.AfterFeedForward || !c.OriginalLNAfter {
		return nil, fmt.Errorf("output_adapter is %v and original_ln_after %v; only true is supported",
			c.AfterFeedForward, c.OriginalLNAfter)
	}

	b := &job.Bottleneck{
		Architecture:     "seq_bn",
		ReductionFactor:  c.ReductionFactor.all,
		ReductionFactors: c.ReductionFactor.each,
		LeaveOut:         c.LeaveOut,
		NonLinearity:     c.NonLinearity,
		LearnScaling:     c.Scaling.learned,
		LNBefore:         c.LNBefore,
		LNAfter:          c.LNAfter,
		OriginalLNBefore: &c.OriginalLNBefore,
		ResidualBeforeLN: &c.ResidualBeforeLN,
		CrossAdapter:     c.CrossAdapter,
	}
	switch {
	case c.Parallel:
		b.Architecture = "par_bn"
	case c.AfterAttention:
		b.Architecture = "double_seq_bn"
	}

	if b.LearnScaling == "" {
		b.Scaling = float64(c.Scaling.number)
	}

	validFactor := b.ReductionFactor > 0
	validScaling := b.LearnScaling != "" || b.Scaling > 0
	if !validFactor || !validScaling {
		return nil, fmt.Errorf("reduction_factor is %v and scaling %v; both must be above 0", b.ReductionFactor, b.Scaling)
	}
	return b, nil
}
