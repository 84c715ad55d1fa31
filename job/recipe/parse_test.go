package recipe

import (
	"fmt"
	"os"
	"path"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"carillon/job"
	"carillon/job/tasks"
)

// small is a complete recipe; tests append keys to it.
const small = "base_model: demo/base\ndatasets: [{path: d.jsonl}]\nmethod: lora\n"

func must[T any](x T, err error) T {
	if err != nil {
		panic(err)
	}
	return x
}

// parseSpec returns the spec of a recipe's text, without any facts.
func parseSpec(file string, text []byte) (job.Spec, error) {
	r, err := Parse(file, text)
	return r.Spec(), err
}

func TestParseFillsInDefaults(t *testing.T) {
	s, err := parseSpec("recipes/mine.yaml", []byte(small))
	if err != nil {
		t.Fatal(err)
	}

	want := job.Spec{
		Model:        job.Model{BaseModel: "demo/base"},
		Data:         job.Data{Datasets: []job.Dataset{{Path: "d.jsonl"}}, OnBadRow: "error", RemoveOverlap: true, Balance: "none"},
		Tokenization: job.Tokenization{SequenceLen: 512},
		Tuning: job.Tuning{
			LayerLRDecay: 1,
			Method:       "lora",
			LoRA:         &job.LoRA{R: 8, LoraAlpha: 8, TargetModules: []string{"all-linear"}, Bias: "none"},
		},
		Batching: job.Batching{LengthBuckets: []int{512}, BatchSize: 8, Lanes: 8, MicroBatchSize: 1, NumEpochs: 1, Seed: 42},
		Optimization: job.Optimization{
			LearningRate: 7.5e-4,
			WarmupRatio:  0.1,
			LRScheduler:  "cosine",
			AdamBeta1:    0.9,
			AdamBeta2:    0.999,
			AdamEpsilon:  1e-8,
			MaxGradNorm:  1,
		},
		AllReduce:  job.AllReduce{Compression: "q12", Algorithm: "auto"},
		Evaluation: job.Evaluation{WatchTokens: 4096, WatchLimit: 0.1},
		Saving: job.Saving{
			SaveSteps:      100,
			SaveMinutes:    10,
			SaveTotalLimit: 3,
			SaveDtype:      "float32",
			OutputDir:      "runs/mine",
		},
		Placement: job.Placement{Nodes: 1, MinNodes: 1},
	}

	if !reflect.DeepEqual(s, want) {
		t.Errorf("Parse = %+v\nwant    %+v", s, want)
	}
}

func TestParseReadsEveryKey(t *testing.T) {
	text, err := os.ReadFile("testdata/whole.yaml")
	if err != nil {
		t.Fatal(err)
	}

	s, err := parseSpec("whole.yaml", text)
	if err != nil {
		t.Fatal(err)
	}

	want := job.Spec{
		Model: job.Model{
			BaseModel:             "models/gpt2",
			AddedTokens:           job.AddedTokens{Tokens: []string{"<dose>"}, SpecialTokens: map[string][]string{"eos_token": {"<end>"}}},
			BF16:                  new(true),
			FlashAttention:        new(true),
			LoadIn4Bit:            true,
			GradientCheckpointing: new(true),
		},
		Data: job.Data{
			Datasets: []job.Dataset{
				{Path: "d.jsonl", Type: "prompt_completion"},
				{
					Path: "more.csv", Type: "classification", DsType: "tsv", Columns: []string{"words", "kind"},
					Input: []string{"words"}, Output: "kind",
				},
			},
			TestDatasets:              []job.Dataset{{Path: "test.jsonl"}},
			SplitBy:                   "author",
			Baseline:                  "rule",
			OnBadRow:                  "skip",
			DatasetExactDeduplication: true,
			RemoveOverlap:             true,
			Balance:                   "weights",
			ValSetSize:                0.05,
		},
		Tokenization: job.Tokenization{
			DefaultSystemMessage: "Be brief.",
			PackingStrategy:      "bfd",
			SequenceLen:          256,
			ExcessLengthStrategy: "truncate",
			Formatting: job.Formatting{
				ChatTemplateKwargs: `{"enable_thinking":false}`,
				ChatTemplate:       "chatml",
				SourcePrefix:       "say: ",
			},
		},
		Objective: job.Objective{
			TaskType:             tasks.SeqCls,
			Labels:               []string{"bad", "good"},
			ClassWeights:         []float64{1, 2.5},
			LabelSmoothingFactor: 0.3,
			TokenDropout:         0.1,
			NeftuneNoiseAlpha:    5,
			Threshold:            0.3,
			Scoring:              job.Scoring{Loss: job.Loss{MaskHistory: true}},
		},
		Tuning: job.Tuning{
			Method:       "lora",
			LayerLRDecay: 1,
			LoRA: &job.LoRA{
				R: 4, LoraAlpha: 16, LoraDropout: 0.05, TargetModules: []string{"c_attn", "c_proj"},
				ExcludeModules:    []string{"h.0.mlp.c_proj"},
				LayersToTransform: []int{0, 1}, RankPattern: map[string]int{"c_proj": 2}, AlphaPattern: map[string]float64{"c_proj": 3.5},
				TrainableTokenIndices: map[string][]int{"embed_tokens": {7}},
				ModulesToSave:         []string{"lm_head"}, Bias: "lora_only", UseRSLoRA: true, UseDoRA: true, LoraplusLRRatio: 16,
				InitLoraWeights: "gaussian",
			},
		},
		Batching: job.Batching{LengthBuckets: []int{64, 256}, BatchSize: 32, Lanes: 16, MicroBatchSize: 2, MaxSteps: 200, Seed: 1 << 63},
		Optimization: job.Optimization{
			LearningRate:      2e-4,
			HeadLearningRate:  2e-3,
			TokenLearningRate: 4e-3,
			LRScheduler:       "linear",
			WarmupRatio:       0.03,
			WeightDecay:       0.01,
			AdamBeta1:         0.8,
			AdamBeta2:         0.95,
			AdamEpsilon:       1e-6,
			MaxGradNorm:       0.5,
		},
		AllReduce: job.AllReduce{Compression: "q16", Algorithm: "ring"},
		Evaluation: job.Evaluation{
			EvalSteps:          50,
			EvalExamples:       128,
			MetricForBestModel: "macro_f1",
			Watch:              "old.csv",
			WatchPoints:        5,
			WatchTokens:        900,
			WatchLimit:         0.2,
		},
		Saving: job.Saving{
			SaveSteps:      25,
			SaveMinutes:    2.5,
			SaveTotalLimit: 2,
			SaveDtype:      "float32",
			LoggingSteps:   10,
			ReportTo:       []string{"mlflow"},
			OutputDir:      "out",
			Store:          "store",
		},
		Placement: job.Placement{Nodes: 3, MinNodes: 2, MaxNodes: 4, DeviceKind: "A10G", Mixed: true, CPUThreads: 2},
	}

	if !reflect.DeepEqual(s, want) {
		t.Errorf("Parse = %+v\nwant    %+v", s, want)
	}

	exempt := []string{
		"split_seed", "num_epochs", "warmup_steps", "reinit_weights", "unfrozen_parameters", "bottleneck", "prompt", "prefix",
		"ia3", "feature", "init_from", "init_sha256", "temperature", "loss_type", "rpo_alpha", "max_completion_length",
		"kl_texts", "num_generations", "simpo_gamma", "graders", "pooling", "matryoshka_dims", "beta",
		"prompts", "default_prompt_name", "max_loss_increase", "router_aux_loss_coef", "offload_optimizer", "padding_free",
		"packed_lengths", "fork_from", "skip_steps", "min_lr_ratio", "num_decay_steps", "decay_type", "int16",
	}
	for _, key := range Keys() {
		isRequired := !strings.Contains(key, ".") && !slices.Contains(exempt, key)
		if isRequired && !strings.Contains(string(text), "\n"+key+":") {
			t.Errorf("testdata/whole.yaml does not set %s", key)
		}
	}
}

func TestParseMethodSections(t *testing.T) {
	for _, tt := range []struct {
		text string
		want job.Spec // only the method's section and learning rate
	}{
		{"method: adapter", job.Spec{
			Tuning:       job.Tuning{Bottleneck: &job.Bottleneck{Architecture: "seq_bn"}},
			Optimization: job.Optimization{LearningRate: 1.5e-3},
		}},
		{"method: adapter\nbottleneck: {architecture: par_bn, reduction_factor: 4, original_ln_before: false}",
			job.Spec{
				Tuning: job.Tuning{Bottleneck: &job.Bottleneck{Architecture: "par_bn", ReductionFactor: 4,
					OriginalLNBefore: new(bool)}},
				Optimization: job.Optimization{LearningRate: 3e-4},
			}},
		{"method: prompt", job.Spec{
			Tuning:       job.Tuning{Prompt: &job.Prompt{NumVirtualTokens: 20, PromptTuningInit: "sample_vocab"}},
			Optimization: job.Optimization{LearningRate: 1e-2},
		}},
		{"method: prefix\nprefix: {num_virtual_tokens: 5}", job.Spec{
			Tuning:       job.Tuning{Prefix: &job.Prefix{NumVirtualTokens: 5}},
			Optimization: job.Optimization{LearningRate: 1e-2},
		}},
		{
			"method: prefix\nprefix: {prefix_projection: true}",
			job.Spec{
				Tuning:       job.Tuning{Prefix: &job.Prefix{NumVirtualTokens: 20, PrefixProjection: true}},
				Optimization: job.Optimization{LearningRate: 5e-5},
			},
		},
		{"method: ia3", job.Spec{IA3: &job.IA3{}, LearningRate: 1e-3}},
		{"method: bitfit", job.Spec{LearningRate: 5e-4}},
		{"method: feature", job.Spec{LearningRate: 3e-4}},
		{"method: feature\ntask_type: seq_cls", job.Spec{
			Optimization: job.Optimization{LearningRate: 1},
		}},
	} {
		s, err := parseSpec("r.yaml", []byte("base_model: b\ndatasets: {path: x}\n"+tt.text+"\n"))
		if err != nil {
			t.Errorf("%s: %v", tt.text, err)
			continue
		}

		got := job.Spec{
			Tuning:       job.Tuning{Bottleneck: s.Bottleneck, Prompt: s.Prompt, Prefix: s.Prefix, IA3: s.IA3},
			Optimization: job.Optimization{LearningRate: s.LearningRate},
		}
		if !reflect.DeepEqual(got, tt.want) {
			t.Errorf("%s: %s, want %s", tt.text, got.Encode(), tt.want.Encode())
		}

		r := must(Parse("r.yaml", []byte("base_model: b\ndatasets: {path: x}\n"+tt.text+"\n")))
		if err := with(t, r, "method=full").Validate(); err != nil {
			t.Errorf("%s, then method full: %v", tt.text, err)
		}
	}
}

func TestParseAcceptsAxolotlSpellings(t *testing.T) {
	theirs := "base_model: b\ndatasets: {path: x.jsonl}\nadapter: lora\nlora_r: 4\nlora_alpha: 32\nlora_dropout: 0.1\n" +
		"lora_target_modules: [q_proj]\nload_in_8bit: false\nwarmup_ratio:\n"
	ours := "base_model: b\ndatasets: [{path: x.jsonl}]\nmethod: lora\nlora: {r: 4, lora_alpha: 32, lora_dropout: 0.1, target_modules: " +
		"q_proj}\n"

	a, err := parseSpec("r.yaml", []byte(theirs))
	if err != nil {
		t.Fatal(err)
	}
	b, err := parseSpec("r.yaml", []byte(ours))
	if err != nil {
		t.Fatal(err)
	}

	if !reflect.DeepEqual(a, b) {
		t.Errorf("flat: %+v\nnested: %+v", a, b)
	}
}

// Each recipe has one mistake; the error names the place and what would be right.
func TestParseRefuses(t *testing.T) {
	for _, tt := range []struct{ text, want string }{
		{"", "r.yaml: empty; expected keys such as base_model, datasets and method"},
		{"# only this\n", "r.yaml: empty"},
		{"- a\n", "r.yaml:1: found a list; expected keys with values"},
		{"a: [\n", "r.yaml: not YAML: "},
		{"datasets:\n  - path: a\n   output: b\n", `line 3, "   output: b": check the indentation`},
		{"datasets:\n\t- path: a\n", "indent with spaces"},
		{small + "num_epochs:3\nseed: 1\n", `line 4, "num_epochs:3": write key: value, with a colon and a space`},
		{small + "output_dir: Q: a\n", "put the value in quotes"},
		{small + `output_dir: "C:\Users"`, "in single quotes"},
		{small + "labels: [a, b\nseed: 1\n", `line 4, "labels: [a, b": close each quote and bracket`},
		{small + "test_datasets: v.csv\n", "such as {path: v.csv}"},
		{strings.Replace(small, "lora", "dpo", 1), "write task_type: dpo"},
		{small + "---\n" + small, "r.yaml: more than one YAML document"},
		{small + "learning_rat: 1\n", `r.yaml:4: unknown key "learning_rat"; the nearest key is learning_rate`},
		{small + "lora: {rr: 8}\n", `r.yaml:4: unknown key "lora.rr"; the nearest key is lora.r`},
		{small + "target_modules: [c]\n", `r.yaml:4: unknown key "target_modules"; it belongs under ia3 or lora`},
		{small + "lora:\n  r: 8\n  lanes: 4\n", `r.yaml:6: unknown key "lora.lanes"; it belongs at the top level`},
		{"datasets:\n  - path: x\n    pth: y\n", `r.yaml:3: unknown key "datasets.pth"; the nearest key is datasets.path`},
		{small + "field_chosen: a\n", "it belongs under datasets, and its full name is datasets.field_chosen"},
		{small + "warmup_steps: 0.1\n", "r.yaml:4: warmup_steps: 0.1 is not a number of steps: write warmup_ratio: 0.1"},
		{small + "activation_checkpointing: {enabled: true}\n", "write gradient_checkpointing: true or false"},
		{small + "num_train_epochs: 3\n", "r.yaml:4: num_train_epochs is spelled num_epochs here: write num_epochs: 3"},
		{
			small + "gradient_accumulation_steps: 4\n",
			"r.yaml:4: gradient_accumulation_steps is not a key here: write batch_size, the global batch on any number of " +
				"nodes: 4 x micro_batch_size",
		},
		{
			small + "per_device_train_batch_size: 2\n",
			"r.yaml:4: per_device_train_batch_size is not a key here: write batch_size, the global batch on any number of nodes: 2 x",
		},
		{small + "max_seq_length: 128\n", "write sequence_len: 128"},
		{small + "sequence_length: 128\n", "write sequence_len: 128"},
		{small + "lr_scheduler_type: cosine\n", "write lr_scheduler: cosine"},
		{small + "torch_dtype: bfloat16\n", "r.yaml:4: torch_dtype is not a key here: the key bf16 sets"},
		{small + "eval_sample_packing: true\n", "sample_packing packs validation examples too; leave it out"},
		{small + "packing: true\n", "packing is spelled sample_packing here"},
		{
			small + "sample_packing: true\ntask_type: seq_cls\n",
			"r.yaml:4: sample_packing: true is not supported with task_type seq_cls; it requires causal_lm",
		},
		{
			small + "balance: weights\ntask_type: regression\n",
			"r.yaml:4: balance: weights is not supported with task_type regression; it requires seq_cls",
		},
		{small + "labels: [a, b]\nclass_weights: [1]\n", "r.yaml:5: class_weights: 1 weights for 2 labels; expected one for each"},
		{small + "labels: [a, b, a]\n", `r.yaml:4: labels: "a" is listed twice; expected each class once`},
		{small + "class_weights: [1, 0]\n", "class_weights[1]: 0; expected a number above 0"},
		{small + "task_type: CAUSAL_LM\n", "task_type: CAUSAL_LM is spelled causal_lm here"},
		{small + "task_type: fill-mask\n", "task_type: fill-mask is spelled masked_lm here"},
		{small + "masked_lm_prob: 0.2\n", "masked_lm_prob is spelled mlm_probability here: write mlm_probability: 0.2"},
		{
			small + "mlm_probability: 0.2\ntask_type: causal_lm\n",
			"r.yaml:4: mlm_probability: 0.2 is not supported with task_type causal_lm; it requires masked_lm",
		},
		{small + "mlm: true\n", "mlm is not a key here: write task_type: masked_lm"},
		{small + "whole_word_mask: true\n", "whole_word_mask is not supported: Carillon lacks this objective; leave it out"},
		{small + "mlm_probability: 1.5\n", "mlm_probability: 1.5; expected a number above 0 to 1"},
		{
			small + "token_dropout: 0.2\ntask_type: masked_lm\n",
			"r.yaml:4: token_dropout: 0.2 is not supported with task_type masked_lm; it requires",
		},
		{small + "sample_packing: true\ntask_type: masked_lm\n", "sample_packing: true is not supported with task_type masked_lm"},
		{small + "task_type: question_ans\n", "task_type: question_ans is text generation here"},
		{
			small + "task_type: token_cls\nexcess_length_strategy: drop\n",
			"drop is not supported with task_type token_cls; this task never truncates",
		},
		{small + "on_bad_row: ignore\n", `on_bad_row: "ignore" is unknown; expected error or skip`},
		{small + "test_datasets: [{path: x, roles: [agent]}]\n", "expected names with lists, such as {assistant: [agent]}"},
		{small + "test_datasets: [{path: x, roles: {agent: assistant}}]\n", `roles: "agent"; expected system, user, assistant or tool`},
		{small + "test_datasets: [{path: x, roles: {user: a, assistant: a}}]\n", `roles: "a" is both assistant and user`},
		{small + "test_datasets: [{type: alpaca}]\n", "test_datasets[0].path: missing"},
		{small + "test_datasets: [{path: x, pth: y}]\n", `r.yaml:4: unknown key "datasets.pth"`},
		{
			small + "learning_rat: 1\nlanes: 0\nuse_galore: true\n",
			"r.yaml:5: lanes: 0; expected a number from 1 to 4096\nr.yaml:6: use_galore is not supported",
		},
		{small + "strict: true\nqqq: 1\n", "r.yaml:5: unknown key \"qqq\"; leave it out"},
		{small + "lora: {rank: 4}\n", "r.yaml:4: lora.rank is spelled lora.r here: write r: 4"},
		{small + "lora_target_linear: true\nlora_target_modules: [q_proj]\n", "r.yaml:4: lora_target_linear has another effect here"},
		{small + "sample_packing_strategy: wrapped\n", "r.yaml:4: unknown key"},
		{small + "lora: {lora_bias: true}\n", "r.yaml:4: lora.lora_bias is not supported"},
		{small + "compression: topk\n", "r.yaml:4: compression: topk is not supported yet; expected q8, q10, q12, q16 or q32"},
		{small + "compression: q4\n", "q4 is not supported yet"},
		{small + "compression: q9\n", `compression: "q9" is unknown; expected q8, q10, q12, q16 or q32`},
		{small + "load_in_4bit: true\nload_in_8bit: true\n", "load_in_8bit: true, and so is load_in_4bit; expected one of them"},
		{strings.Replace(small, "lora", "qlora", 1), "r.yaml:3: method: qlora is spelled lora with load_in_4bit: true here"},
		{"base_model: b\ndatasets: {path: x}\n", "r.yaml: method: missing; expected full, lora, adapter"},
		{"datasets: {path: x}\nmethod: full\n", "r.yaml: base_model: missing"},
		{"base_model: b\nmethod: full\n", "r.yaml: datasets: missing"},
		{"base_model: b\nmethod: full\ndatasets:\n- type: text\n", "datasets[0].path: missing"},
		{"base_model: b\nmethod: full\ndatasets: d.jsonl\n", "r.yaml:3: datasets[0]: found \"d.jsonl\"; expected keys with values"},
		{small + "optimizer: adamw_8bit\n", "r.yaml:4: optimizer is not a key here: the optimizer is always AdamW"},
		{small + "excess_length_strategy: raise\n", "raise is spelled error here"},
		{small + "early_stopping_patience: 3\n", "r.yaml:4: early_stopping_patience: needs load_best_model_at_end"},
		{small + "load_best_model_at_end: true\neval_steps: 0\n", "load_best_model_at_end: needs eval_steps"},
		{small + "load_best_model_at_end: true\neval_steps: 5\nval_set_size: 0\n", "load_best_model_at_end: needs validation data"},
		{small + "resume_from_checkpoint: out\n", "resume_from_checkpoint is not supported: a job is resumed on request"},
		{small + "max_steps: many\n", `r.yaml:4: max_steps: found "many"; expected an integer`},
		{small + "max_steps: 1.5\n", `max_steps: found "1.5"; expected an integer`},
		{small + "max_steps: '15'\n", `max_steps: found "15"; expected an integer`},
		{small + "max_steps: [1]\n", "max_steps: found a list; expected an integer"},
		{small + "learning_rate: .nan\n", `learning_rate: found ".nan"; expected a number`},
		{small + "learning_rate: 0\n", "r.yaml:4: learning_rate: 0; expected a number above 0 to 1000000"},
		{small + "mixed: maybe\n", `mixed: found "maybe"; expected true or false`},
		{small + "output_dir: 5\n", `output_dir: found "5"; expected text`},
		{small + "seed: -1\n", `seed: found "-1"; expected a non-negative integer`},
		{small + "lanes: 0\n", "r.yaml:4: lanes: 0; expected a number from 1 to 4096"},
		{small + "lora: {r: 0}\n", "r.yaml:4: lora.r: 0; expected a number from 1"},
		{small + "lora_r: 0\n", "r.yaml:4: lora_r: 0; expected"},
		{small + "lora: {bias: some}\n", `lora.bias: "some" is unknown; expected none, all or lora_only`},
		{small + "prompts: 3\n", `prompts: found "3"; expected names with texts`},
		{small + "lora: {rank_pattern: 3}\n", `r.yaml:4: lora.rank_pattern: found "3"; expected names with numbers`},
		{small + "lora: {rank_pattern: {q: x}}\n", `r.yaml:4: lora.rank_pattern.q: found "x"; expected an integer`},
		{small + "lora: {rank_pattern: {q: 0}}\n", "lora.rank_pattern: q: 0; expected a rank of at least 1"},
		{small + "task_type: seq_cls\nkl_weight: 1", "kl_weight: 1 is not supported with task_type seq_cls"},
		{small + "reinit_weights: true\nkl_weight: 1", "kl_weight: 1 with reinit_weights"},
		{small + "kl_texts: 8", "kl_texts: 8 without the KL term"},
		{small + "watch: a.txt,none", `watch: "a.txt,none"; expected files`},
		{small + "reinit_weights: true\nwatch: a.txt", "watch: a.txt with reinit_weights"},
		{small + "task_type: seq_cls\nwatch: general", "watch: general with task_type seq_cls"},
		{small + "watch_tokens: 0", "watch_tokens: 0; expected a number from 1, or leave the key out"},
		{small + "sequence_len: 1", "r.yaml:4: sequence_len: 1; expected a number from 2"},
		{small + "report_to: wandb", "wandb is not supported yet; expected mlflow, tensorboard or none"},
		{small + "mlflow_tracking_uri: x", "write report_to: mlflow, and set the variables MLFLOW_TRACKING_URI"},
		{small + "logging_step: 10", "the nearest key is logging_steps"},
		{small + "layer_lr_decay: 0.9\n", "r.yaml:4: layer_lr_decay: 0.9 with method lora"},
		{small + "unfrozen_parameters: [h.1]\n", "r.yaml:4: unfrozen_parameters: set with method lora"},
		{small + "prompt: {num_virtual_tokens: 3}\n", "r.yaml:4: prompt: configures method prompt, but method is lora"},
		{
			"base_model: b\ndatasets: {path: x}\nmethod: prompt\nprompt: {prompt_tuning_init: text}\n",
			"prompt.prompt_tuning_init_text: missing",
		},
		{
			"base_model: b\ndatasets: {path: x}\nmethod: prefix\nprefix: {encoder_hidden_size: 3}\n",
			"prefix.encoder_hidden_size: set without prefix_projection",
		},
		{
			"base_model: b\ndatasets: {path: x}\nmethod: feature\npooling: min\n",
			"pooling: \"min\" is unknown; expected mean, max, cls, last, weightedmean, mean_sqrt_len or none",
		},
		{"base_model: b\ndatasets: {path: x}\nmethod: feature\ntask_type: masked_lm\n", "feature does not support task_type masked_lm"},
		{
			"base_model: b\ndatasets: {path: x}\nmethod: adapter\nbottleneck: {architecture: bn}\n",
			`bottleneck.architecture: "bn" is unknown; expected seq_bn, double_seq_bn or par_bn`,
		},
		{
			"base_model: b\ndatasets: {path: x}\nmethod: adapter\nbottleneck: {bottleneck_size: 8, reduction_factor: 2}\n",
			"bottleneck.bottleneck_size: 8 together with bottleneck.reduction_factor 2",
		},
		{small + "lora: {target_modules: []}\n", "lora.target_modules: a name is missing"},
		{small + "seed: 1\nseed: 2\n", "seed"},
		{small + "lora: {r: 4}\nlora_r: 4\n", "r.yaml:5: lora.r is already set on line 4"},
		{small + "max_steps: 10\nnum_epochs: 2\n", "r.yaml:5: num_epochs: 2 together with max_steps 10; expected one of the two"},
		{small + "warmup_steps: 10\nwarmup_ratio: 0.1\n", "r.yaml:5: warmup_ratio: 0.1 together with warmup_steps 10"},
		{small + "warmup_steps: 10\nmax_steps: 10\n", "warmup_steps: 10 with max_steps 10"},
		{small + "val_set_size: 1.5\n", "val_set_size: 1.5; expected a fraction below 1 or an integer"},
		{small + "length_buckets: [64, 32]\nsequence_len: 64\n", "r.yaml:4: length_buckets: [64 32]; expected one to 4 lengths"},
		{small + "length_buckets: [32, 64]\nsequence_len: 512", "the last one sequence_len (512)"},
		{small + "reinit_weights: true\n", "r.yaml:4: reinit_weights: most weights would stay random with method lora"},
		{small + "save_dtype: float16\n", "save_dtype: float16; adapters are always saved as float32"},
		{"base_model: b\ndatasets: {path: x}\nmethod: full\nlora: {r: 4}\n", "r.yaml:4: lora: configures method lora, but method is full"},
		{small + "min_nodes: 3\nmax_nodes: 2\n", "r.yaml:5: max_nodes: 2 is below min_nodes 3"},
		{"a: &a [*a]\n", "r.yaml"},
		{"base_model: b\nmethod: full\ndatasets: &d\n- path: x\n  columns: *d\n", "r.yaml"},
	} {
		_, err := parseSpec("r.yaml", []byte(tt.text))
		if err == nil || !strings.Contains(err.Error(), tt.want) || !strings.HasPrefix(err.Error(), "r.yaml:") {
			t.Errorf("Parse(%q)\nerror %v\nwant  %s", strings.TrimPrefix(tt.text, small), err, tt.want)
		}
	}
}

func TestHintsNameKnownKeys(t *testing.T) {
	for section, names := range suggestedKeys {
		for name, here := range names {
			if keysByName[joinName(section, name)] != nil {
				t.Errorf("%s in %q is a known key", name, section)
			}
			if full, err := lookUp(section, here, ""); err != nil || full != joinName(section, here) {
				t.Errorf("%s: the hint %s resolves to %q, %v", name, here, full, err)
			}
		}
	}

	seen := map[string]bool{}
	for _, f := range foreignKeys {
		for pattern := range strings.FieldsSeq(f.keys) {
			if _, err := path.Match(pattern, ""); err != nil {
				t.Errorf("%s: %v", pattern, err)
			}

			section, name := splitName(pattern)
			if keysByName[pattern] != nil || seen[pattern] || suggestedKeys[section][name] != "" || aliases[pattern] != "" {
				t.Errorf("%s is another trainer's key, and known, suggested or listed twice", pattern)
			}
			seen[pattern] = true
		}
	}
}

func TestKeysWithoutEffectGetOneNote(t *testing.T) {
	r, err := Parse("r.yaml", []byte(small+"hub: true\nbf16: auto\noptim: adamw_torch\ndeepspeed: z3.json\nfp16: false\n"))
	want := []string{"these keys of other trainers have no effect here, and are ignored: hub, bf16, optim, deepspeed"}
	if err != nil || !slices.Equal(r.Notes(), want) || r.Has("bf16") {
		t.Errorf("%q, %v", r.Notes(), err)
	}
}

// A single error lists every key that the user must change.
func TestParseListsEveryForeignKey(t *testing.T) {
	for text, want := range map[string][]string{
		"base_model: b\nadapter: qlora\ndatasets:\n- path: x\n  field_instruction: q\noptimizer: paged_adamw_8bit\nwandb_project:\n" +
			"liger_rope: true\nresize_vocab: true\nrl: dpo\nbf16: auto\nfp16: false\nreward_model: false": {
			"r.yaml:2: adapter: qlora is spelled lora with load_in_4bit: true here",
			"r.yaml:5: datasets.field_instruction is spelled datasets.input here",
			"r.yaml:6: optimizer is not a key here: the optimizer is always AdamW",
			"r.yaml:9: resize_vocab is not supported",
			"r.yaml:10: rl is not a key here: write task_type: dpo",
		},
		"model_name_or_path: b\nstage: sft\nfinetuning_type: lora\nlora_rank: 8\ndataset: x\nuse_galore: true": {
			"r.yaml:1: model_name_or_path is spelled base_model here: write base_model: b",
			"r.yaml:2: stage is not a key here",
			"r.yaml:3: finetuning_type is spelled method here: write method: lora",
			"r.yaml:4: lora_rank is spelled lora.r here: write lora.r: 8",
			"r.yaml:5: dataset is not a key here: write datasets: [{path: FILE}]",
			"r.yaml:6: use_galore is not supported",
		},
		"model_name_or_path: b\ndataset_name: u/d\neval_strategy: 'no'\ntorch_dtype: bfloat16\nlr_scheduler_type: inverse_sqrt": {
			"r.yaml: method: missing",
			"r.yaml:1: model_name_or_path is spelled base_model here",
			"r.yaml:2: dataset_name is not a key here: write datasets: [{path: u/d}]",
			"r.yaml:3: eval_strategy is not a key here: write eval_steps",
			"r.yaml:4: torch_dtype is not a key here",
			"r.yaml:5: lr_scheduler_type is spelled lr_scheduler here, and inverse_sqrt is not supported yet",
		},
	} {
		_, err := Parse("r.yaml", []byte(text))
		if !slices.EqualFunc(strings.Split(fmt.Sprint(err), "\n"), want, strings.HasPrefix) {
			t.Errorf("got\n%v\nwant lines that begin with\n%s", err, strings.Join(want, "\n"))
		}
	}
}

func TestLoadMissingFile(t *testing.T) {
	_, err := Load(filepath.Join(t.TempDir(), "none.yaml"))
	if err == nil || !strings.Contains(err.Error(), "none.yaml") {
		t.Errorf("error %v; want one that names none.yaml", err)
	}
}

func TestParseRecipeOfTheDemoBase(t *testing.T) {
	base, err := loadSpec("../../test/tools/demodata/base.yaml")
	if err != nil {
		t.Fatal(err)
	}

	// The weights in demo/base were trained with these settings.
	want := job.Spec{
		Model: job.Model{BaseModel: "demo/base", ReinitWeights: true},
		Data: job.Data{
			Datasets:   []job.Dataset{{Path: "out/go-source.jsonl", Type: "text"}},
			ValSetSize: 0.02,
			OnBadRow:   "error",
			Balance:    "none",
		},
		Tokenization: job.Tokenization{SamplePacking: true, PackingStrategy: job.Wrapped, SequenceLen: 256},
		Tuning:       job.Tuning{LayerLRDecay: 1, Method: "full"},
		Batching:     job.Batching{LengthBuckets: []int{256}, BatchSize: 16, Lanes: 4, MicroBatchSize: 4, MaxSteps: 1000, Seed: 42},
		Optimization: job.Optimization{
			LearningRate: 1.5e-3,
			LRScheduler:  "cosine",
			WarmupSteps:  100,
			WeightDecay:  0.1,
			AdamBeta1:    0.9,
			AdamBeta2:    0.95,
			AdamEpsilon:  1e-8,
			MaxGradNorm:  1,
		},
		AllReduce:  job.AllReduce{Compression: "q16", Algorithm: "auto"},
		Evaluation: job.Evaluation{EvalExamples: 400, WatchTokens: 4096, WatchLimit: 0.1},
		Saving:     job.Saving{SaveSteps: 100, SaveMinutes: 10, SaveTotalLimit: 3, SaveDtype: "float16", OutputDir: "out/base"},
		Placement:  job.Placement{Nodes: 1, MinNodes: 1},
	}

	if !reflect.DeepEqual(base, want) {
		t.Errorf("base.yaml: %+v\nwant       %+v", base, want)
	}
}

func TestOurRecipesAreValid(t *testing.T) {
	files, err := filepath.Glob("../../recipes/*.yaml")
	if err != nil || len(files) < 5 {
		t.Fatalf("%d recipes, %v", len(files), err)
	}

	for _, file := range files {
		if _, err := Load(file); err != nil {
			t.Error(err)
		}
	}
}

func FuzzParse(f *testing.F) {
	whole, err := os.ReadFile("testdata/whole.yaml")
	if err != nil {
		f.Fatal(err)
	}

	f.Add(whole)
	f.Add([]byte(small + "lora: {r: 8}\n"))
	f.Add([]byte("a: &a [*a]\n"))
	f.Add([]byte("datasets: [{path: &p x}, {path: *p}]\n<<: {a: b}\n"))

	f.Fuzz(func(t *testing.T, text []byte) {
		s, err := parseSpec("r.yaml", text)
		if err != nil {
			return
		}

		decoded, err := DecodeSpec(s.Encode())
		if err != nil || string(decoded.Encode()) != string(s.Encode()) {
			t.Errorf("%q: decoded %+v, %v; want %+v", text, decoded, err, s)
		}
	})
}

func loadSpec(path string) (job.Spec, error) {
	r, err := Load(path)
	return r.Spec(), err
}

func TestJSONMayEscapeAnEmoji(t *testing.T) {
	s, err := parseSpec("r.json", []byte(`{"base_model": "\ud83d\udd14 \\ud83d\\udd14", "method": "lora", "datasets": [{"path": "d"}]}`))
	if want := `🔔 \ud83d\udd14`; err != nil || s.BaseModel != want {
		t.Errorf("%q, %v; want %q", s.BaseModel, err, want)
	}
}

func TestAZeroDoesNotBecomeTheDefault(t *testing.T) {
	if _, err := parseSpec("r.yaml", []byte(small+"task_type: dpo\nbeta: 0\n")); err == nil || !strings.Contains(err.Error(), "beta: 0;") {
		t.Errorf("error %v", err)
	}
}

func TestASyntaxErrorDoesNotQuoteJSON(t *testing.T) {
	_, err := parseYAML([]byte(`{"base_model":"/secret","a":"\ud800xxxx"}`))
	if err == nil || !strings.HasPrefix(err.Error(), "cannot read the JSON: ") || strings.Contains(err.Error(), "secret") {
		t.Errorf("got %v; want an error about JSON without the path", err)
	}
}
