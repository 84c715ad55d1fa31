package training

import (
	"cmp"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"carillon"
	"carillon/eval"
	"carillon/internal/testtool"
	"carillon/job"
	"carillon/metrics"
	"carillon/predict"
	"carillon/run"
)

const (
	mixture = `{"model_type": "mixtral", "vocab_size": 260, "hidden_size": 16, "intermediate_size": 16, "num_hidden_layers": 1,
"num_attention_heads": 2, "num_key_value_heads": 1, "max_position_embeddings": 2048, "initializer_range": 0.2, "eos_token_id": 259}`

	onExperts = "lora.target_parameters=[gate_up_proj,down_proj,gate.weight]"
)

// Each job trains and is evaluated, and its merged model has the same loss. useCases has generation and serving, and package
// model has bf16.
func TestExpertsWorkWithOtherFeatures(t *testing.T) {
	testtool.Long(t)
	t.Parallel()

	for _, j := range []pinnedJob{
		{"lora", answers, ""},
		{"only experts", answers, `lora.target_modules=[] lora.target_parameters=[gate_up_proj] lora.rank_pattern={"gate_up_proj":2}`},
		{"full", answers, "method=full"},
		{"adapter", answers, "method=adapter"},
		{"prompt", answers, "method=prompt"},
		{"prefix", answers, "method=prefix"},
		{"feature", answers, "method=feature"},
		{"ia3", answers, "method=ia3"},
		{"long packing", longAnswers, onExperts + " sample_packing=true sequence_len=1100 micro_batch_size=1 gradient_checkpointing=true"},
		{"4 bits", answers, onExperts + " load_in_4bit=true"},
		{"kl", answers, onExperts + " kl_weight=1 kl_texts=1"},
		{"classes", classes, onExperts},
		{"dpo", preferences, onExperts},
		{"grpo", graded, onExperts},
	} {
		t.Run(j.name, func(t *testing.T) {
			t.Parallel()
			j.task = j.task.on(mixture)
			j.set += " max_steps=2 lanes=1 learning_rate=0.01"

			p := j.plan(t, env)
			r := must(carillon.Train(testtool.Context(t), env, p, carillon.TrainOptions{NoBaselines: true, Answers: -1}))
			if r.Scores == nil {
				t.Fatalf("the run is not evaluated: %s", r.NotEvaluated)
			}
			if r.Task.HasGroups() || !job.MethodNamed(p.Spec.Method).Merges {
				return
			}

			merged := r.Export
			if !r.ExportsFullModel() {
				options := carillon.ExportOptions{Format: carillon.Merged, NoReference: true}
				merged = must(carillon.Export(t.Context(), env, r.Dir, options)).Dir
			}
			m := must(predict.Open(t.Context(), env, merged))
			defer m.Close()

			d := must(eval.Validation(t.Context(), must(p.Corpus(t.Context(), env)), p.Spec))
			got := must(eval.EvaluateData(t.Context(), m, d, eval.Options{})).Scores().Values[metrics.Loss]
			if want := r.Scores.Values[metrics.Loss]; math.Abs(got-want) > 1e-4 {
				t.Errorf("the merged model has the loss %v, and the run %v", got, want)
			}
		})
	}
}

func TestWhatExpertsCannotDoIsRefused(t *testing.T) {
	t.Parallel()
	const record = `{"prompt": "q", "completion": "a"}`

	for _, tt := range []struct{ config, set, want string }{
		{set: onExperts + " lora.use_dora=true", want: "DoRA or dropout"},
		{set: onExperts + " lora.lora_dropout=0.1", want: "DoRA or dropout"},
		{set: onExperts + " lora.modules_to_save=[gate]", want: "both select"},
		{set: "lora.target_modules=[up_proj]", want: "to train the experts, set lora.target_parameters"},
		{set: "lora.target_parameters=[up_proj]", want: "expected gate_up_proj, down_proj or gate.weight"},
		{set: "router_aux_loss_coef=-1", want: "expected 0 to"},
		{config: llama, set: onExperts, want: "has no experts"},
		{config: llama, set: "router_aux_loss_coef=0.1", want: "has no experts"},
	} {
		r, err := recipeOfRecord(t, task{config: cmp.Or(tt.config, mixture)}.base(t), record).With(strings.Fields(tt.set)...)
		if err == nil {
			_, err = carillon.NewPlan(t.Context(), env, r)
		}
		if err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: error %v, want one with %q", tt.set, err, tt.want)
		}
	}

	r := recipeOfRecord(t, task{config: mixture}.base(t), record)

	var said string
	must(carillon.NewPlan(t.Context(), env, r)).Announce(carillon.Env{OnEvent: func(e run.Event) { said += fmt.Sprint(e) }})
	if !strings.Contains(said, "experts and routers frozen") {
		t.Errorf("the plan says:\n%s", said)
	}

	out := filepath.Join(t.TempDir(), "out")
	_, err := carillon.Export(t.Context(), env, trained(t, r).Dir, carillon.ExportOptions{Format: carillon.GGUF, Out: out})
	if _, statErr := os.Stat(out); err == nil || !strings.Contains(err.Error(), "does not support model_type mixtral") || statErr == nil {
		t.Errorf("GGUF: error %v, want a refusal, and no directory", err)
	}
}
