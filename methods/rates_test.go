package methods

import (
	"math"
	"testing"

	"carillon/job"
	"carillon/nn"
)

func TestLoRAPlusRaisesTheRateOfB(t *testing.T) {
	keys := []string{
		"base_model.model.q.lora_A.weight", "base_model.model.q.lora_B.weight", "base_model.model.q.lora_magnitude_vector",
		"base_model.model.wte.lora_embedding_A", "base_model.model.q.base_layer.bias", "base_model.model.score.weight",
	}
	for ratio, want := range map[float64][]float64{0: {1, 1, 1, 1, 1, 1}, 16: {1, 16, 16, 0.01, 16, 1}} {
		method, err := newLoRA(Settings{
			Tuning:       job.Tuning{LoRA: &job.LoRA{R: 8, LoraAlpha: 8, TargetModules: []string{"q"}, LoraplusLRRatio: ratio}},
			LearningRate: 1e-4,
		})
		if err != nil {
			t.Fatal(err)
		}

		for i, key := range keys {
			if got := method.(nn.Rates).Rates([]nn.Decl{{Key: key}})[0]; math.Abs(got-want[i]) > 1e-12 {
				t.Errorf("ratio %v: %s has rate %v, want %v", ratio, keys[i], got, want[i])
			}
		}
	}
}
