package gpu

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"carillon/backend"
	"carillon/export/infertest"
	"carillon/families"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/predict"
)

// A GPU adds in another order than the CPU, and has its own exp and log. These are the fractions by which its losses, gradient
// norms and log-probabilities may differ. TF32 would differ by 5e-4 in a single matmul.
const (
	float32Tolerance = 1e-4
	bf16Tolerance    = 5e-3 // The reference for bf16 is the fake GPU.
)

// smooth has settings that keep a small difference between two gradients small. q12 could move a difference from the last
// bit to the twelfth, and with its usual epsilon AdamW takes a full step where the gradient is only a rounding error.
var smooth = []string{"compression=q32", "adam_epsilon=1e-4"}

// trainingCase is a job that trains on a kind of GPU, and on the host.
type trainingCase struct {
	gpu    string
	config string
	task   tasks.Task
	method string
	set    string // further changes to the recipe
	record string // If set, this record replaces the task's usual one.

	generate string // If set, the trained model also generates text with these flags.
	short    bool   // whether the case runs with -short
}

const (
	oneKeyHead = `"num_key_value_heads": 1, "head_dim": 8`
	window     = `"sliding_window": 4`
	twoLayers  = `"num_hidden_layers": 2`
	wide       = `"hidden_size": 64, "intermediate_size": 64` // Quantized rows have blocks of 64 weights.

	gpt2 = `{"model_type": "gpt2", "vocab_size": 260, "n_embd": 16, "n_head": 2, "n_layer": 1, "n_positions": 64,
		"initializer_range": 0.2, "eos_token_id": 259}`
	distilBERT = `{"model_type": "distilbert", "architectures": ["DistilBertForMaskedLM"], "vocab_size": 260, "dim": 16, "hidden_dim": 32,
		"n_layers": 1, "n_heads": 2, "max_position_embeddings": 64, "initializer_range": 0.2}`

	greedy = "--generation=num_beams=1"
)

var (
	llama = tiny("llama", oneKeyHead)

	// With tied embeddings, a random T5 only repeats its first token.
	t5 = strings.Replace(infertest.T5, "{", `{"tie_word_embeddings": false, `, 1)
)

// encoder returns the config.json of a tiny encoder with a head for masked language modeling.
func encoder(modelType string, keys ...string) string {
	class := fmt.Sprintf(`"architectures": ["%sForMaskedLM"]`, families.ByModelType[modelType].Class)
	return tiny(modelType, append(keys, class)...)
}

// multimodal returns the config.json of a checkpoint that has a decoder beside models for images.
func multimodal(modelType, text string) string {
	return fmt.Sprintf(`{"model_type": %q, "text_config": %s}`, modelType, text)
}

// trainingCases have each family, method and task at least once. The tolerance for bf16 is loose, so bf16 is used only for
// families that closely resemble one that is tested in float32.
var trainingCases = []trainingCase{
	{gpu: "l4", config: llama, task: tasks.CausalLM, method: "lora", set: "lora.lora_dropout=0.1 neftune_noise_alpha=5", generate: greedy},
	{gpu: "t4", config: gpt2, task: tasks.GRPO, method: "lora",
		set: `graders=[{"type":"regex","pattern":"[a-z]"}] max_completion_length=4 num_generations=4 micro_batch_size=1`},
	{gpu: "a100", config: t5, task: tasks.Seq2SeqLM, method: "full", generate: "--generation=num_beams=2"},

	{gpu: "t4", config: encoder("bert"), task: tasks.MaskedLM, method: "full", set: "mlm_probability=0.5"},
	{gpu: "rtx5090", config: encoder("roberta"), task: tasks.SeqCls, method: "adapter", set: "val_set_size=4", short: true},
	{gpu: "l4", config: distilBERT, task: tasks.TokenCls, method: "bitfit"},
	{gpu: "h100", config: encoder("mpnet"), task: tasks.Embedding, method: "full"},
	{gpu: "a100", config: encoder("modernbert", twoLayers, `"local_attention": 4`), task: tasks.Reranker, method: "lora"},
	{gpu: "l4", config: encoder("xlm-roberta"), task: tasks.SeqCls, method: "feature", set: "val_set_size=4"},

	{gpu: "h100", config: tiny("mistral", oneKeyHead, window), task: tasks.DPO, method: "lora", set: "lora.use_dora=true"},
	{gpu: "t4", config: tiny("qwen2", oneKeyHead), task: tasks.SimPO, method: "prompt", set: "prompt.num_virtual_tokens=4"},
	{gpu: "rtx5090", config: tiny("qwen3", oneKeyHead), task: tasks.Similarity, method: "lora", set: "pooling=last"},
	{gpu: "l4", config: tiny("gemma2", oneKeyHead, window), task: tasks.ORPO, method: "ia3"},
	{gpu: "a100", config: tiny("phi3", `"partial_rotary_factor": 0.5`), task: tasks.Regression, method: "lora"},
	{gpu: "h100", config: tiny("olmo3", window), task: tasks.Reward, method: "lora"},
	{gpu: "t4", config: tiny("smollm3", oneKeyHead, wide), task: tasks.MultiLabel, method: "lora", set: "load_in_8bit=true"},
	{gpu: "rtx5090", config: tiny("lfm2", `"layer_types": ["conv"], "num_key_value_heads": 1, "block_multiple_of": 8`),
		task: tasks.CausalLM, method: "full", set: "sample_packing=true length_buckets=[32]", generate: greedy},
	// The rows of this case get blockwise attention. The window keeps the work of an emulated GPU small.
	{gpu: "a100", config: tiny("mistral", oneKeyHead, window, `"max_position_embeddings": 2048`), task: tasks.CausalLM, method: "lora",
		set:    "sample_packing=true length_buckets=[1040] flash_attention=false lanes=1 micro_batch_size=1",
		record: `{"prompt": "# is", "completion": "` + strings.Repeat(" no ?", 20) + `"}`},

	{gpu: "l4", config: multimodal("mistral3", tiny("ministral3", oneKeyHead)), task: tasks.CausalLM, method: "feature"},
	// The window of this case is wide enough to reach the prefix.
	{gpu: "t4", config: multimodal("gemma3", tiny("gemma3_text", oneKeyHead, `"sliding_window": 8`)),
		task: tasks.CausalLM, method: "prefix", set: "prefix.num_virtual_tokens=4"},
	{gpu: "h100", config: multimodal("gemma4", gemma4), task: tasks.CausalLM, method: "full", set: "gradient_checkpointing=true"},
	{gpu: "a100", config: multimodal("qwen3_5", qwen35), task: tasks.CausalLM, method: "lora", generate: greedy},

	{gpu: "h100", task: tasks.CausalLM, method: "lora", config: tiny("granitemoehybrid", oneKeyHead,
		`"layer_types": ["attention"], "num_local_experts": 0`,
		`"position_embedding_type": "rope", "shared_intermediate_size": 32`)},
	{gpu: "h100", config: tiny("granite", oneKeyHead, wide), task: tasks.CausalLM, method: "lora",
		set: "bf16=true flash_attention=true load_in_4bit=true", short: true},
	{gpu: "rtx5090", config: tiny("ministral", oneKeyHead), task: tasks.CausalLM, method: "full", set: "bf16=true flash_attention=true"},
	{gpu: "h100", config: tiny("gemma3_text", `"num_key_value_heads": 1, "head_dim": 256`, window), task: tasks.CausalLM, method: "lora",
		set: "bf16=true flash_attention=true"},
	{gpu: "a100", config: multimodal("gemma4_unified", tiny("gemma4_unified_text", oneKeyHead, `"global_head_dim": 8`)),
		task: tasks.CausalLM, method: "lora", set: "bf16=true kl_weight=1 kl_texts=1"},

	{gpu: "h100", config: tiny("qwen3_moe", oneKeyHead, experts), task: tasks.CausalLM, method: "lora", generate: greedy,
		set: "lora.target_parameters=[gate_up_proj,down_proj] load_in_4bit=true"},
	{gpu: "a100", config: tiny("mixtral", oneKeyHead), task: tasks.CausalLM, method: "full"},
	{gpu: "l4", config: tiny("granitemoe", oneKeyHead), task: tasks.CausalLM, method: "lora", set: "bf16=true gradient_checkpointing=true"},
	{gpu: "t4", task: tasks.CausalLM, method: "lora", config: multimodal("qwen3_5_moe",
		tiny("qwen3_5_moe_text", oneKeyHead, experts, `"full_attention_interval": 1, "shared_expert_intermediate_size": 8`))},
}

const experts = `"num_experts": 4, "num_experts_per_tok": 2, "moe_intermediate_size": 8`

var (
	gemma4 = tiny("gemma4_text", oneKeyHead, twoLayers, `"global_head_dim": 8, "layer_types": ["full_attention", "full_attention"],
		"num_kv_shared_layers": 1, "hidden_size_per_layer_input": 4, "vocab_size_per_layer_input": 260`)
	qwen35 = tiny("qwen3_5_text", oneKeyHead, twoLayers, `"full_attention_interval": 2, "linear_num_key_heads": 1,
		"linear_num_value_heads": 2, "linear_key_head_dim": 8, "linear_value_head_dim": 8`)
)

// modelTypes returns the case's model_type, and that of its text_config or "".
func (c trainingCase) modelTypes(t *testing.T) (outer, text string) {
	t.Helper()
	var config struct {
		ModelType string `json:"model_type"`
		Text      struct {
			ModelType string `json:"model_type"`
		} `json:"text_config"`
	}
	check(t, json.Unmarshal([]byte(c.config), &config))
	return config.ModelType, config.Text.ModelType
}

// This test needs no GPU, so it fails as soon as something is added without a case.
func TestEachFamilyMethodAndTaskHasACase(t *testing.T) {
	covered := map[string]bool{}
	for _, c := range trainingCases {
		outer, text := c.modelTypes(t)
		covered["family "+outer] = true
		covered["family "+text] = true
		covered["method "+c.method] = true
		covered["task "+string(c.task)] = true
	}

	var wanted []string
	for modelType := range families.ByModelType {
		wanted = append(wanted, "family "+modelType)
	}
	for _, name := range job.MethodNames() {
		wanted = append(wanted, "method "+name)
	}
	for _, task := range tasks.All() {
		wanted = append(wanted, "task "+string(task))
	}

	for _, name := range wanted {
		if !covered[name] {
			t.Errorf("the %s has no row in trainingCases", name)
		}
	}
}

// The first loss checks the forward pass. The norms check the gradient's size, and the second loss its direction. The
// result's outputs check inference.
func TestTrainingIsNearTheHosts(t *testing.T) {
	begin(t)
	for _, c := range trainingCases {
		modelType, _ := c.modelTypes(t)
		t.Run(fmt.Sprint(modelType, " ", c.task, " ", c.method), func(t *testing.T) {
			if !c.short {
				notInShort(t)
			}
			begin(t)

			set := strings.Fields(c.set)
			host := onHost(t, backend.CPU)
			tolerance := float32Tolerance
			if slices.Contains(set, "bf16=true") {
				needBF16(t)
				host = onHost(t, backend.FakeGPU)
				tolerance = bf16Tolerance
			}

			j := newJob(t, c.config, c.task, "method="+c.method, "bf16=false").with(smooth...).with(set...)
			if c.record != "" {
				j = j.with(fmt.Sprintf(`datasets=[{"path": %q}]`, writeRecords(t, c.record)))
			}

			gpu := newMachine(t, c.gpu)
			want := host.train(j)
			got := gpu.train(j)

			checkNear(t, "losses", got.losses, want.losses, tolerance)
			if !got.IsFitted() {
				checkNear(t, "gradient norms", got.norms, want.norms, tolerance)
			}
			checkNear(t, "outputs of the result", probeOutputs(t, got), probeOutputs(t, want), tolerance)

			if c.generate != "" {
				checkGeneration(t, gpu, host, got.Dir, c.generate)
			}
		})
	}
}

// probeOutputs returns the outputs of a run's result for the built-in probes, which the run has computed on its backend.
func probeOutputs(t *testing.T, o outcome) (outputs []float64) {
	t.Helper()
	reference, err := predict.ReadReference(o.Export)
	check(t, err)

	// carillon train only warns if it cannot run the result.
	if why := o.NotEvaluated + reference.NoProbes; why != "" {
		t.Fatalf("the result has not run: %s", why)
	}

	for _, p := range reference.Probes {
		outputs = append(outputs, p.Outputs...)
	}
	return outputs
}

// needBF16 skips a test on a real GPU that is older than Ampere.
func needBF16(t *testing.T) {
	t.Helper()
	if !emulated && realGPUs[0].capability < 8 {
		t.Skipf("the %s has no bfloat16", realGPUs[0].name)
	}
}

// checkGeneration checks that a trained model continues two prompts of different lengths with the same tokens on both machines.
func checkGeneration(t *testing.T, gpu, host machine, model, flags string) {
	t.Helper()
	generate := func(m machine) string {
		args := []string{"predict", model, "--backend", m.backend, "--json", "--max-new-tokens=6", "7 is", "the bell rose"}
		cmd := m.command(*program, append(args, strings.Fields(flags)...)...)
		var messages strings.Builder
		cmd.Stderr = &messages

		answers, err := cmd.Output()
		if err != nil {
			t.Fatalf("generate on %s: %v\n%s", m.backend, err, &messages)
		}
		return string(answers)
	}

	got := generate(gpu)
	if want := generate(host); got != want || strings.Count(got, "\n") != 2 {
		t.Errorf("the answers are\n%swant\n%s", got, want)
	}
	t.Logf("answers:\n%s", got)
}
