package methods_test

import (
	"os"
	"slices"
	"testing"

	"carillon/job"
	"carillon/job/tasks"
)

// family is a model of the fixtures.
type family struct {
	name   string // name of its directories in the fixtures
	task   tasks.Task
	labels []string
	lora   []string // target_modules of its LoRA cases
	dora   []string // target_modules of its DoRA cases
	one    string   // the variant to test when only one is tested
}

var classes = []string{"negative", "neutral", "positive"}

var families = []family{
	{"gpt2", tasks.CausalLM, nil, []string{"c_attn"}, []string{"c_attn", "c_proj"}, "lora"},
	{"bert-cls", tasks.SeqCls, classes, []string{"query", "value"}, []string{"query", "value"}, "seq_bn"},
	{"roberta-cls", tasks.SeqCls, classes, []string{"query", "value"}, []string{"query", "value"}, "prompt"},
	{"distilbert-cls", tasks.SeqCls, classes, []string{"q_lin", "v_lin"}, []string{"q_lin", "v_lin"}, "full"},
	{"t5", tasks.Seq2SeqLM, nil, []string{"q", "v"}, []string{"q", "v"}, "ia3"},
	{"t5-v1_1", tasks.Seq2SeqLM, nil, []string{"all-linear"}, []string{"q", "v"}, "double_seq_bn"},
	{"llama", tasks.CausalLM, nil, []string{"q_proj", "v_proj"}, []string{"down_proj", "q_proj", "v_proj"}, "prefix"},
	{"llama3", tasks.CausalLM, nil, []string{"q_proj", "v_proj"}, []string{"q_proj", "v_proj"}, "par_bn"},
	{"mistral", tasks.CausalLM, nil, []string{"q_proj", "v_proj"}, []string{"q_proj", "v_proj"}, "dora"},
	{"qwen2", tasks.CausalLM, nil, []string{"q_proj", "v_proj"}, []string{"q_proj", "v_proj"}, "bitfit"},
	{"qwen3", tasks.CausalLM, nil, []string{"all-linear"}, []string{"q_proj", "v_proj"}, "rslora"},
}

func (f family) dir() string { return "../model/testdata/" + f.name }

// initialDistance is how far a model with an untrained method is from its base model.
type initialDistance int

const (
	identical initialDistance = iota // equal bits
	rounded                          // equal but for rounding
	near                             // a few percent off
	different                        // clearly different
)

// variant is a method with settings of a recipe.
type variant struct {
	name    string
	spec    func(f family) job.Spec
	cases   []string // its names in the fixtures; a model has at most one of them
	starts  initialDistance
	trains  string // matches the keys that it trains, except the head's
	merges  bool   // can be merged into the base model
	rate    float64
	differs string            // matches the keys whose gradient is the loss's derivative
	refused map[string]string // families that do not support it -> text of the error
}

var variants = []variant{
	{name: "full", cases: []string{"base"}, rate: 0.01, trains: `.`, spec: anyModel(job.Spec{Method: "full"})},
	{
		name: "lora", cases: []string{"lora", "lora-all-linear"}, merges: true, rate: 0.02,
		trains: `^base_model\.model\..*\.lora_[AB]\.weight$`,
		spec:   func(f family) job.Spec { return lora(job.LoRA{TargetModules: f.lora}) },
	},
	{
		name: "rslora", cases: []string{"lora-rslora"}, merges: true, rate: 0.02,
		trains: `^base_model\.model\..*\.lora_[AB]\.weight$`,
		spec:   func(f family) job.Spec { return lora(job.LoRA{TargetModules: f.lora, UseRSLoRA: true}) },
	},
	{
		name: "dora", cases: []string{"dora"}, starts: rounded, merges: true, rate: 0.02,
		trains:  `^base_model\.model\..*\.lora_([AB]\.weight|magnitude_vector)$`,
		spec:    func(f family) job.Spec { return lora(job.LoRA{TargetModules: f.dora, UseDoRA: true}) },
		differs: `\.lora_magnitude_vector$`, // For the other tensors, the gradient treats the norm as constant.
	},
	{
		name: "ia3", cases: []string{"ia3"}, merges: true, rate: 0.02, trains: `^base_model\.model\..*\.ia3_l$`,
		spec: anyModel(job.Spec{Tuning: job.Tuning{Method: "ia3", IA3: &job.IA3{}}}),
	},
	{
		name: "bitfit", cases: []string{"bitfit"}, rate: 0.02, trains: `\.bias$`, refused: noBiases,
		spec: anyModel(job.Spec{Tuning: job.Tuning{Method: "bitfit"}}),
	},
	{name: "seq_bn", cases: []string{"adapter-seq_bn"}, starts: near, rate: 0.02, trains: bottleneckKeys, spec: bottleneck("seq_bn")},
	{
		name: "double_seq_bn", cases: []string{"adapter-double_seq_bn"}, starts: near, rate: 0.02, trains: bottleneckKeys,
		spec: bottleneck("double_seq_bn"),
	},
	{name: "par_bn", cases: []string{"adapter-par_bn"}, rate: 0.02, trains: bottleneckKeys, spec: bottleneck("par_bn")},
	{name: "prompt", cases: []string{"prompt"}, starts: different, rate: 0.003, trains: `^prompt_embeddings$`,
		spec: anyModel(job.Spec{
			Tuning: job.Tuning{Method: "prompt", Prompt: &job.Prompt{NumVirtualTokens: 5, PromptTuningInit: "random"}},
		})},
	{name: "prefix", cases: []string{"prefix"}, starts: different, rate: 0.03, trains: `^prompt_embeddings$`,
		spec: anyModel(job.Spec{
			Tuning: job.Tuning{Method: "prefix", Prefix: &job.Prefix{NumVirtualTokens: 4, PrefixInit: "random"}},
		})},
	{
		name: "prefix-projection", cases: []string{"prefix-projection"}, starts: different, rate: 0.02,
		trains: `^prompt_encoder\.(embedding|transform\.[02])\.(weight|bias)$`,
		spec: anyModel(job.Spec{
			Tuning: job.Tuning{
				Method: "prefix",
				Prefix: &job.Prefix{NumVirtualTokens: 4, PrefixProjection: true, EncoderHiddenSize: 24},
			},
		}),
	},
}

// bottleneckKeys matches the keys of bottlenecks.
const bottleneckKeys = `\.adapters\.carillon\.adapter_(down\.0|up)\.(weight|bias)$`

// noBiases are the models without biases, which bitfit refuses.
var noBiases = map[string]string{
	"t5": "the model has none", "t5-v1_1": "the model has none",
	"llama": "the model has none", "llama3": "the model has none", "mistral": "the model has none", "qwen3": "the model has none",
}

// caseName returns the row's case in the fixtures, or "".
func (r row) caseName() string {
	for _, name := range r.cases {
		if _, err := os.Stat(casePath(r.family.name, name) + ".json"); err == nil {
			return name
		}
	}
	return ""
}

// Most rows are compared with other libraries. The count shows that their cases are
// found.
func TestRowsHaveReferenceCases(t *testing.T) {
	n := 0
	for _, f := range families {
		for _, v := range variants {
			if (row{family: f, variant: v}).caseName() != "" {
				n++
			}
		}
	}
	if n != 57 {
		t.Errorf("%d rows have a case, want 57", n)
	}
}

// TestEveryMethodInEveryFamily_Race tests the variants, so each method must have one.
func TestEveryMethodHasAVariant(t *testing.T) {
	for _, name := range job.MethodNames() {
		isOf := func(v variant) bool { return v.spec(families[0]).Method == name }
		if name != "feature" && !slices.ContainsFunc(variants, isOf) { // testFeature covers that method.
			t.Errorf("method %s has no row in variants", name)
		}
	}
}

// steps is the length of each row's job. LoRA's A first changes in step 2.
const steps = 2

// job returns the row's job; each of its steps reads all examples. On XLA batches have
// the shape of the fixtures' batch, so that one program is enough.
func (r row) job() job.Spec {
	s := r.variant.spec(r.family)
	s.BaseModel = r.dir()
	s.TaskType = r.task
	s.Labels = r.labels

	s.Lanes = 4
	s.Seed = 42
	s.MicroBatchSize = 2
	s.SequenceLen = 8
	s.MaxTargetLength = 6
	if r.compiles() {
		s.MicroBatchSize = r.in.Rows
		s.SequenceLen = r.in.Len
		s.MaxTargetLength = r.in.TargetLen
	}

	s.MaxSteps = steps
	s.SaveSteps = steps / 2
	s.MaxGradNorm = 1
	s.LearningRate = r.rate
	s.LRScheduler = "constant"
	s.AdamBeta1 = 0.9
	s.AdamBeta2 = 0.999
	s.AdamEpsilon = 1e-8

	s.Compression = "q8"
	s.Algorithm = "auto"
	return s
}

// anyModel returns the same spec for all models.
func anyModel(spec job.Spec) func(family) job.Spec {
	return func(family) job.Spec { return spec }
}

// lora returns a LoRA spec with the rank and alpha of the fixtures.
func lora(l job.LoRA) job.Spec {
	l.R = 4
	l.LoraAlpha = 8
	return job.Spec{Method: "lora", LoRA: &l}
}

// bottleneck returns a spec with an AdapterHub configuration and the fixtures' width.
func bottleneck(architecture string) func(family) job.Spec {
	return anyModel(job.Spec{
		Tuning: job.Tuning{Method: "adapter", Bottleneck: &job.Bottleneck{Architecture: architecture, ReductionFactor: 4}},
	})
}
