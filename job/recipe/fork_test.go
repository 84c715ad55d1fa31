package recipe

import (
	"reflect"
	"strings"
	"testing"

	"carillon/job"
	"carillon/job/tasks"
)

// factsOfExamples describes a dataset of texts with 20 tokens.
func factsOfExamples(n int) Facts {
	return Facts{
		Base:   Base{Width: 384},
		Split:  Split{Examples: n},
		Data:   Data{Task: tasks.CausalLM},
		Tokens: Tokens{Examples: n, Lengths: []int{20}, Epoch: Rows{Count: n, Tokens: 20 * n}, Validation: Rows{Count: 50, Tokens: 1000}},
	}
}

func TestAForkKeepsTheChosenSettingsOfItsParent(t *testing.T) {
	r := New("base", job.Dataset{Path: "d.jsonl"})
	parent, _, _ := Resolve(r, factsOfExamples(300))

	moreData := factsOfExamples(300_000)
	if alone, _, _ := Resolve(r, moreData); alone.BatchSize == parent.BatchSize || alone.NumEpochs == parent.NumEpochs {
		t.Fatal("the size of the dataset does not change the defaults")
	}

	moreData.Parent.Spec = &parent
	fork, _, _ := Resolve(r, moreData)
	if changes := Changes(parent, fork); changes != nil {
		t.Errorf("the fork changes %+v", changes)
	}

	fork, _, err := Resolve(with(t, r, "batch_size=48"), moreData)
	if err != nil || fork.Lanes*fork.MicroBatchSize != 48 || fork.LearningRate != parent.LearningRate {
		t.Errorf("with another batch size: %+v, %v", fork, err)
	}
}

func TestChangesCanBeAppliedToARecipe(t *testing.T) {
	r := with(t, New("base", job.Dataset{Path: "d.jsonl"}), "num_epochs=2", "skip_steps=[3]", "lora.lora_dropout=0.1")
	want := with(t, r, "max_steps=90", "skip_steps=null", "lr_scheduler=cosine_with_min_lr", "min_lr_ratio=0.1",
		"lora.lora_dropout=0").Spec()

	var set []string
	for _, c := range Changes(r.Spec(), want) {
		set = append(set, c.Key+"="+c.To)
	}
	if got := with(t, r, set...).Spec(); len(set) != 5 || !reflect.DeepEqual(got, want) {
		t.Errorf("%q gives %+v, want %+v", set, got, want)
	}
}

func TestTheKeysOfASchedule(t *testing.T) {
	for set, want := range map[string]string{
		"lr_scheduler=cosine_with_min_lr":                                 "min_lr_ratio: missing",
		"lr_scheduler=warmup_stable_decay":                                "num_decay_steps: missing",
		"lr_scheduler=warmup_stable_decay num_decay_steps=20 max_steps=9": "20 with max_steps 9",
		"min_lr_ratio=0.1":                                                "use cosine_with_min_lr or warmup_stable_decay",
		"num_decay_steps=5":                                               "no effect with lr_scheduler cosine",
		"decay_type=linear":                                               "no effect with lr_scheduler cosine",
	} {
		err := with(t, New("base", job.Dataset{Path: "d.jsonl"}), strings.Fields(set)...).Validate()
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", set, err, want)
		}
	}
}
