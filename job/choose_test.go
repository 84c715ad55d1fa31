package job

import (
	"reflect"
	"slices"
	"strings"
	"testing"
)

func TestChoose(t *testing.T) {
	const recipe = "base_model: b\ndatasets: [{path: d.csv}]\nmethod: "
	short := slices.Repeat([]int{20}, 300)
	var mails []int
	for n := range 20 {
		mails = append(mails, slices.Repeat([]int{20 + n}, 20-n)...)
	}
	type settings struct {
		rate, warmup, epochs float64
		rows, evalSteps      int
		lengths              []int
	}
	for _, tt := range []struct {
		recipe string
		facts  Facts
		want   settings
	}{
		{"lora", Facts{384, 240, mails, 60, 0}, settings{1.5e-3, 0.1, 4, 1, 30, []int{24, 32, 40}}},
		{"lora", Facts{64, 240, short, 0, 0}, settings{3e-3, 0.1, 4, 1, 0, []int{24}}},
		{"lora", Facts{384, 16, short, 0, 0}, settings{3e-3, 0.1, 10, 1, 0, []int{24}}},
		{"full\nsample_packing: true\nsequence_len: 64", Facts{768, 5000, nil, 0, 0}, settings{5e-5, 0.1, 3, 1, 0, []int{64}}},
		{"full", Facts{384, 240, short, 500, 0}, settings{1e-4, 0.1, 4, 1, 188, []int{24}}},
		{"full", Facts{768, 2000, short, 100, 0}, settings{5e-5, 0.1, 3, 2, 125, []int{24}}},
		{"full", Facts{768, 5000, short, 0, 0}, settings{5e-5, 0.1, 3, 4, 0, []int{24}}},
		{"full", Facts{768, 5000, []int{510}, 0, 0}, settings{5e-5, 0.1, 3, 1, 0, []int{512}}},
		{"full\nlanes: 2\neval_steps: 0", Facts{768, 5000, short, 500, 0}, settings{5e-5, 0.1, 3, 1, 0, []int{24}}},
		{"full\nnum_epochs: 100", Facts{768, 80, short, 20, 0}, settings{5e-5, 0.1, 100, 1, 50, []int{24}}},
		{"lora", Facts{4096, 60, append(short, 500), 0, 0}, settings{1.9e-4, 0.1, 10, 1, 0, []int{24, 512}}},
		{"lora\nlearning_rate: 1e-5", Facts{384, 500, append(short, 25), 0, 0}, settings{1e-5, 0, 3, 1, 0, []int{24, 32}}},
		{"full\nwarmup_steps: 3\nmax_steps: 9\nsequence_len: 64", Facts{384, 5000, short, 60, 0}, settings{1e-4, 0, 0, 1, 0, []int{64}}},
	} {
		for _, machines := range []string{"", "\nnodes: 2\nmax_nodes: 16"} {
			s := parsed(t, recipe+tt.recipe+machines).Choose(tt.facts)
			if got := (settings{
				s.LearningRate, s.WarmupRatio, s.NumEpochs, s.MicroBatchSize, s.EvalSteps, s.LengthBuckets,
			}); !reflect.DeepEqual(got, tt.want) {
				t.Errorf("%q, %d examples, width %d: %+v, want %+v", tt.recipe+machines, tt.facts.Examples, tt.facts.Width, got, tt.want)
			}
			if err := s.Validate(); err != nil {
				t.Errorf("%s: %v", tt.recipe, err)
			}
		}
	}
}

func TestChosen(t *testing.T) {
	lengths := Choice{"length_buckets", "[24]", "the lengths of the data, in tokens"}
	for method, want := range map[string][]Choice{
		"feature\ntask_type: seq_cls": {lengths},
		"full": {
			{"learning_rate", "0.0001", "for method full and this size of model and data"},
			{"warmup_ratio", "0.1", ""},
			{"num_epochs", "4", "for 100 steps or more"},
			{"micro_batch_size", "1", "in each of 8 lanes: batches of 8 suit this much data"},
			{"eval_steps", "30", "to notice overfitting"},
			lengths,
		},
	} {
		got := parsed(t, strings.Replace(small, "lora", method, 1)).Choose(Facts{384, 240, []int{20}, 60, 0}).Chosen()
		if !slices.Equal(got, want) {
			t.Errorf("%v\nwant %v", got, want)
		}
	}
}

func TestBestModelNeedsAChosenSplit(t *testing.T) {
	s := parsed(t, small+"\nload_best_model_at_end: true")
	if err := s.Choose(Facts{Examples: 10}).CheckChosen(); err == nil {
		t.Error("there is no validation set, and no error")
	}
	s.ValSetSize = 0.2
	if err := s.Choose(Facts{Examples: 80, Validation: 20}).CheckChosen(); err != nil {
		t.Error(err)
	}
}

// What the recipe or --set gives is never changed.
func TestChooseKeepsWhatIsGiven(t *testing.T) {
	s, err := Parse("r.yaml",
		[]byte("base_model: b\ndatasets: [{path: d.csv}]\nmethod: lora\nlearning_rate: 1e-5\nmax_steps: 7\nlength_buckets: [8, 512]"))
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Set("warmup_ratio", "0"); err != nil {
		t.Fatal(err)
	}
	if got := s.Choose(Facts{384, 240, []int{20}, 60, 0}); got.Chosen() != nil || got.LearningRate != 1e-5 || got.MaxSteps != 7 ||
		got.SequenceLen != 512 || got.WarmupRatio != 0 {
		t.Errorf("%+v", got)
	}
}

func TestPaddedLengthsComeFromOneList(t *testing.T) {
	list := []int{8, 16, 24, 32, 40, 48, 56, 64, 80, 96, 112, 128, 160, 192, 224, 256, 320, 384, 448, 512, 640}
	for n := range 641 {
		if i, _ := slices.BinarySearch(list, n); PaddedLength(n) != list[i] {
			t.Errorf("%d tokens are padded to %d, want %d", n, PaddedLength(n), list[i])
		}
	}
	if got := chooseLengths([]int{7, 490}, 492); !slices.Equal(got, []int{8, 492}) {
		t.Errorf("lengths %v for a model that has room for 492 tokens", got)
	}
}

// A chosen max_target_length is said, comes back on resuming, and is no key of the written recipe.
func TestChosenTargetLengthIsKept(t *testing.T) {
	recipe := parsed(t, small)
	chosen := recipe.Choose(Facts{Examples: 100, Lengths: []int{50}, Target: 11})
	if !slices.Contains(chosen.Chosen(), Choice{"max_target_length", "16", "for the longest target"}) {
		t.Error(chosen.Chosen())
	}
	for _, s := range []Spec{chosen, recipe.WithResolved(chosen)} {
		text, err := s.YAML()
		if err != nil || parsed(t, string(text)).MaxTargetLength != 0 ||
			!strings.HasSuffix(string(text), "# chosen from the data: max_target_length 16\n") {
			t.Errorf("%v\n%s", err, text)
		}
	}
}
