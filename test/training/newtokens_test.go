package training

import (
	"math"
	"path/filepath"
	"strings"
	"testing"

	"carillon"
	"carillon/internal/safetensors"
	"carillon/metrics"
	"carillon/model"
)

// meanRow returns the mean of some rows of a model's tensor.
func meanRow(dir, tensor string, ids ...int) []float64 {
	files := must(safetensors.OpenDir(dir))
	defer files.Close()

	rows := must(files.Rows(tensor, ids))
	mean := make([]float64, len(rows[0]))
	for _, row := range rows {
		for i, x := range row {
			mean[i] += float64(x) / float64(len(rows))
		}
	}
	return mean
}

// Adam's first step moves each weight that has a gradient by its learning rate.
func TestNewTokensStartFromTheirPiecesAndHaveTheirOwnRate(t *testing.T) {
	t.Parallel()

	const rate, tokenRate = 1e-3, 0.05
	const embeddings, head = "model.embed_tokens.weight", "lm_head.weight"
	const oldToken, endToken, startToken = 98, 260, 261

	for _, tt := range []struct {
		set     string
		oldRate float64
	}{
		{"method=lora", 0},
		{"lora.trainable_token_indices={embed_tokens: [261, 98, 260], lm_head: [261, 98, 260]}", rate},
		{"lora.modules_to_save=[embed_tokens, lm_head]", rate},
		{"method=full", rate},
	} {
		t.Run(tt.set, func(t *testing.T) {
			t.Parallel()

			set := append([]string{tt.set, "learning_rate=1e-3", "token_learning_rate=0.05", "lr_scheduler=constant"}, chatML...)
			base := tinyDecoder(t, false, 0)
			recipe := recipeOfRecord(t, base, chatRecord, set...)
			p, _ := planAndNotes(t, recipe)

			result := trained(t, recipe).Export
			if p.Spec.LoRA != nil {
				merged := filepath.Join(t.TempDir(), "merged")
				must(carillon.Export(t.Context(), env, result, carillon.ExportOptions{Format: carillon.Merged, Out: merged}))
				result = merged
			}

			check := func(tensor string, row int, text string, want float64) {
				var pieces []int
				for _, id := range must(model.OpenTokenizer(base)).Encode(text, nil) {
					pieces = append(pieces, int(id))
				}

				moved := 0.0
				start := meanRow(base, tensor, pieces...)
				for i, x := range meanRow(result, tensor, row) {
					moved = max(moved, math.Abs(x-start[i]))
				}
				if math.Abs(moved-want) > want/100 {
					t.Errorf("row %d of %s is %g away from the pieces of %q, want %g", row, tensor, moved, text, want)
				}
			}
			check(embeddings, startToken, "<|im_start|>", tokenRate)
			check(head, endToken, "<|im_end|>", tokenRate)
			check(head, oldToken, must(model.OpenTokenizer(base)).Decode([]int32{oldToken}), tt.oldRate)
		})
	}
}

func TestTheRateOfNewTokensFollowsTheEmbeddingsAndTheSteps(t *testing.T) {
	t.Parallel()

	base := tinyDecoder(t, true, 0) // Its embeddings have a standard deviation of 0.2.
	rateWith := func(set ...string) float64 {
		p, _ := planAndNotes(t, recipeOfRecord(t, base, `{"text": "q"}`, append(set, "learning_rate=1e-3")...))
		checkResumesAlike(t, p)
		return p.Spec.TokenLearningRate
	}

	for set, want := range map[string]float64{"max_steps=36": 0.01, "max_steps=900": 0.002, "max_steps=10000": 0} {
		if got := rateWith(set, "tokens=<label>"); math.Abs(got-want) > want/10 {
			t.Errorf("with %s, the rate is %g, want %g", set, got, want)
		}
	}

	short := rateWith("tokens=<label>", "lr_scheduler=constant", "max_steps=36")
	if extended := rateWith("tokens=<label>", "lr_scheduler=constant", "max_steps=900"); short != extended || short == 0 {
		t.Errorf("a job that is extended has the rates %g and %g, want the same one", short, extended)
	}
	if got := rateWith("max_steps=36"); got != 0 {
		t.Errorf("without new tokens, the rate is %g", got)
	}
}

func TestAModelThatNeverWritesItsNewTokensDoesNotBeatTheBaseModel(t *testing.T) {
	t.Parallel()

	var records strings.Builder
	for _, prompt := range strings.Fields("a b c d e f g h") {
		records.WriteString(`{"prompt": "` + prompt + `", "completion": "<label>"}` + "\n")
	}

	base := tinyDecoder(t, false, 0)
	scoresWith := func(set ...string) *metrics.Scores {
		set = append(set, "tokens=<label>", "max_steps=20", "learning_rate=1e-3", "remove_overlap=false")
		return trained(t, recipeOfRecord(t, base, records.String(), set...)).Scores
	}

	failed := scoresWith("token_learning_rate=0.005")
	if c := failed.Strongest(); c.Gain() <= c.Margin || c.Standing != metrics.Unclear || c.AnswerFault == "" {
		t.Errorf("the verdict is %q, want a lead that does not count", failed.Verdict())
	}
	if doubt := failed.Main().Doubt(); !strings.Contains(doubt, "its answers") {
		t.Errorf("the warning is %q, want one about the answers", doubt)
	}

	if learned := scoresWith("token_learning_rate=0.1"); learned.Strongest().Standing != metrics.Better {
		t.Errorf("with a higher rate, the verdict is %q", learned.Verdict())
	}
}
