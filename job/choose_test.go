package job

import (
	"reflect"
	"slices"
	"strings"
	"testing"
)

func facts(width, examples int, lengths []int, validation int) Facts {
	return Facts{Width: width, Examples: examples, Lengths: lengths, Validation: validation}
}

func TestChoose(t *testing.T) {
	const recipe = "base_model: b\ndatasets: [{path: d.csv}]\nmethod: "
	short := slices.Repeat([]int{20}, 300)
	var mails []int
	for n := range 20 {
		mails = append(mails, slices.Repeat([]int{20 + n}, 20-n)...)
	}
	type settings struct {
		rate, warmup, epochs float64
		batch, evalSteps     int
		lengths              []int
	}
	for _, tt := range []struct {
		recipe string
		facts  Facts
		want   settings
	}{
		{"lora", facts(384, 240, mails, 60), settings{1.5e-3, 0.1, 4, 8, 30, []int{32, 40}}},
		{"lora", facts(64, 240, short, 0), settings{3e-3, 0.1, 4, 8, 0, []int{24}}},
		{"lora", facts(384, 16, short, 0), settings{3e-3, 0.1, 10, 8, 0, []int{24}}},
		{"full\nsample_packing: true\nsequence_len: 64", facts(768, 5000, nil, 0), settings{5e-5, 0.1, 3, 8, 0, []int{64}}},
		{"full", facts(384, 240, short, 500), settings{1e-4, 0.1, 4, 8, 188, []int{24}}},
		{"full", facts(768, 2000, short, 100), settings{5e-5, 0.1, 3, 16, 125, []int{24}}},
		{"full", facts(768, 5000, short, 0), settings{5e-5, 0.1, 3, 32, 0, []int{24}}},
		{"full", facts(768, 5000, []int{510}, 0), settings{5e-5, 0.1, 3, 8, 0, []int{512}}},
		{"full\nlanes: 2\neval_steps: 0", facts(768, 5000, short, 500), settings{5e-5, 0.1, 3, 2, 0, []int{24}}},
		{"full\nnum_epochs: 100", facts(768, 80, short, 20), settings{5e-5, 0.1, 100, 8, 50, []int{24}}},
		{"lora", facts(4096, 60, append(short, 500), 0), settings{1.9e-4, 0.1, 10, 8, 0, []int{24, 512}}},
		{"lora\nlearning_rate: 1e-5", facts(384, 500, append(short, 25), 0), settings{1e-5, 0, 3, 8, 0, []int{24, 32}}},
		{"full\nwarmup_steps: 3\nmax_steps: 9\nsequence_len: 64", facts(384, 5000, short, 60), settings{1e-4, 0, 0, 8, 0, []int{64}}},
	} {
		for _, machines := range []string{"", "\nnodes: 2\nmax_nodes: 16"} {
			s := parsed(t, recipe+tt.recipe+machines).Choose(tt.facts)
			if got := (settings{
				s.LearningRate, s.WarmupRatio, s.NumEpochs, s.Lanes * s.MicroBatchSize, s.EvalSteps, s.LengthBuckets,
			}); !reflect.DeepEqual(got, tt.want) {
				t.Errorf("%q, %d examples, width %d: %+v, want %+v", tt.recipe+machines, tt.facts.Examples, tt.facts.Width, got, tt.want)
			}
			if err := s.Validate(); err != nil {
				t.Errorf("%s: %v", tt.recipe, err)
			}
		}
	}
}

func TestChooseLanes(t *testing.T) {
	for _, tt := range []struct {
		name, task                     string
		width, examples, mean, longest int
		lanes, rows                    int
	}{
		{"short texts", "seq_cls", 384, 320, 26, 140, 4, 4},
		{"few examples", "seq_cls", 384, 100, 26, 140, 4, 2},
		{"many examples", "seq_cls", 768, 50000, 26, 64, 4, 8},
		{"long texts keep 8 lanes busy", "seq_cls", 384, 320, 200, 256, 8, 2},
		{"one long text limits a lane", "seq_cls", 768, 320, 26, 512, 8, 2},
		{"short chats", "causal_lm", 576, 300, 60, 128, 4, 2},
		{"long chats", "causal_lm", 576, 300, 60, 512, 8, 1},
		{"a large model", "causal_lm", 4096, 300, 60, 128, 8, 1},
	} {
		f := facts(tt.width, tt.examples, append(slices.Repeat([]int{tt.mean}, 999), tt.longest), 0)
		for _, machines := range []string{"", "\nnodes: 8\nmax_nodes: 16"} {
			recipe := parsed(t, small+"\ntask_type: "+tt.task+machines)
			for _, s := range []Spec{recipe.Choose(f), recipe.WithResolved(recipe.Choose(f))} {
				if s.Lanes != tt.lanes || s.MicroBatchSize != tt.rows {
					t.Errorf("%s%s: %d lanes of %d, want %d of %d", tt.name, machines, s.Lanes, s.MicroBatchSize, tt.lanes, tt.rows)
				}
			}
		}
	}
}

func TestChooseForAHead(t *testing.T) {
	type settings struct{ rate, headRate, epochs, lossIncrease float64 }
	for _, tt := range []struct {
		keys           string
		newHead, pairs bool
		want           settings
	}{
		{"lora", true, false, settings{1e-3, 1e-2, 4, 0.2}},
		{"lora", true, true, settings{1e-3, 1e-2, 8, 0.2}},
		{"lora\nlabels: [a, b, c, d]", true, false, settings{1e-3, 1e-2, 6, 0.2}},
		{"lora", false, false, settings{1e-3, 0, 4, 0.2}},
		{"full", true, false, settings{1e-4, 1e-3, 4, 0.2}},
		{"prompt", true, false, settings{1e-2, 0, 4, 0.2}},
		{"lora\nlearning_rate: 1e-4\neval_steps: 5", true, false, settings{1e-4, 1e-3, 4, 0}},
		{"lora\nhead_learning_rate: 0\nload_best_model_at_end: false", true, false, settings{1e-3, 0, 4, 0}},
		{"feature", true, false, settings{1, 0, 4, 0.2}}, // its saved recipe can be run with another method
	} {
		f := facts(384, 400, []int{20}, 100)
		f.NewEncoderHead, f.Pairs = tt.newHead, tt.pairs
		recipe := parsed(t, strings.Replace(small, "lora", tt.keys+"\ntask_type: seq_cls", 1))
		for _, s := range []Spec{recipe.Choose(f), recipe.WithResolved(recipe.Choose(f))} {
			if got := (settings{s.LearningRate, s.HeadLearningRate, s.NumEpochs, s.MaxLossIncrease}); got != tt.want {
				t.Errorf("%q, new head %v, pairs %v: %+v, want %+v", tt.keys, tt.newHead, tt.pairs, got, tt.want)
			}
		}
	}
}

func TestChosen(t *testing.T) {
	lengths := Choice{"length_buckets", "[24]", "the lengths of the data, in tokens"}
	for method, want := range map[string][]Choice{
		"feature\ntask_type: seq_cls": {lengths},
		"full\ntask_type: causal_lm": {
			{"learning_rate", "0.0001", "for method full and this size of model and data"},
			{"warmup_ratio", "0.1", ""},
			{"num_epochs", "4", "for enough steps"},
			{"lanes", "4", "up to 4 machines can share the job; for 8, set lanes: 8 and micro_batch_size: 1"},
			{"micro_batch_size", "2", "in each lane: batches of 8 suit this much data"},
			{"eval_steps", "30", "to notice overfitting"},
			{"max_loss_increase", "0.1", "the best checkpoint is exported if the last is clearly worse"},
			lengths,
		},
	} {
		got := parsed(t, strings.Replace(small, "lora", method, 1)).Choose(facts(384, 240, []int{20}, 60)).Chosen()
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
	if got := s.Choose(facts(384, 240, []int{20}, 60)); got.Chosen() != nil || got.LearningRate != 1e-5 || got.MaxSteps != 7 ||
		got.SequenceLen != 512 || got.WarmupRatio != 0 {
		t.Errorf("%+v", got)
	}
}

// A lane is as long as its longest example, so a length for the average example would hardly be used.
func TestLengthsSuitTheMicroBatches(t *testing.T) {
	lengths := slices.Concat(slices.Repeat([]int{8}, 300), slices.Repeat([]int{16}, 100))
	for keys, want := range map[string][]int{"lanes: 8": {8, 16}, "lanes: 1\nmicro_batch_size: 32": {16}} {
		if got := parsed(t, small+keys).Choose(facts(384, 400, lengths, 0)).LengthBuckets; !slices.Equal(got, want) {
			t.Errorf("%q: %v, want %v", keys, got, want)
		}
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
