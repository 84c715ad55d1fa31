package recipe

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"carillon/job"
	"carillon/job/tasks"
)

func facts(width, examples int, lengths []int, validation int) Facts {
	mean := 0
	for _, n := range lengths {
		mean += n
	}
	mean /= max(1, len(lengths))

	return Facts{
		Base:  Base{Width: width},
		Split: Split{Examples: examples + validation, Impossible: validation == 0},
		Data:  Data{Task: tasks.CausalLM},
		Tokens: Tokens{
			Examples: examples, Lengths: lengths, Mean: MeanSizes{Whole: mean, Distinct: mean},
			Epoch: Rows{Count: examples, Tokens: 100 * examples}, Validation: Rows{Count: validation, Tokens: 100 * validation},
		},
	}
}

func TestChoose(t *testing.T) {
	const recipe = "base_model: b\ndatasets: [{path: d.csv}]\nmethod: "
	short := slices.Repeat([]int{20}, 300)
	var mails []int
	for n := range 20 {
		mails = append(mails, slices.Repeat([]int{20 + n}, 20-n)...)
	}

	book := facts(384, 1, short, 0)
	book.Tokens.OnlyText = true
	book.Tokens.Epoch.Count = 1000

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
		{"lora", facts(384, 240, mails, 60), settings{1.5e-3, 0.1, 4, 8, 30, []int{40}}},
		{"lora", facts(64, 240, short, 0), settings{3e-3, 0.1, 4, 8, 0, []int{24}}},
		{"lora", facts(384, 16, short, 0), settings{3e-3, 0.1, 10, 8, 0, []int{24}}},
		{"lora", book, settings{1.5e-3, 0.1, 3, 8, 0, []int{24}}},
		{"ia3", facts(384, 16, short, 0), settings{1e-3, 0.1, 10, 8, 0, []int{24}}},
		{"full\nsample_packing: true\nsequence_len: 64", facts(768, 5000, nil, 0), settings{5e-5, 0.1, 3, 16, 0, []int{64}}},
		{"full", facts(384, 240, short, 500), settings{1e-4, 0.1, 4, 8, 120, []int{24}}},
		{"full", facts(768, 2000, short, 100), settings{5e-5, 0.1, 3, 8, 94, []int{24}}},
		{"full", facts(768, 5000, short, 0), settings{5e-5, 0.1, 3, 16, 0, []int{24}}},
		{"full", facts(768, 20_000, []int{510}, 0), settings{5e-5, 0.1, 3, 32, 0, []int{512}}},
		{"lora", facts(768, 4095, short, 0), settings{7.5e-4, 0.1, 3, 8, 0, []int{24}}},
		{"lora", facts(768, 4096, short, 0), settings{1.1e-3, 0.1, 3, 16, 0, []int{24}}},
		{"lora", facts(768, 16_384, short, 0), settings{1.5e-3, 0.1, 3, 32, 0, []int{24}}},
		{"lora", facts(768, 400_000, short, 0), settings{1.5e-3, 0.1, 2, 32, 0, []int{24}}},
		{"lora", facts(4096, 50_000, []int{510}, 0), settings{2.8e-4, 0.1, 2, 32, 0, []int{512}}},
		{"full", facts(4096, 63_999, short, 0), settings{9.4e-6, 0.1, 2, 32, 0, []int{24}}},
		{"full", facts(4096, 127_999, short, 0), settings{1.3e-5, 0.1, 2, 64, 0, []int{24}}},
		{"full", facts(4096, 500_000, short, 0), settings{1.9e-5, 0.1, 1, 128, 0, []int{24}}},
		{"full\nsequence_len: 4096", facts(4096, 128_000, []int{4096}, 0), settings{9.4e-6, 0.1, 2, 32, 0, []int{4096}}},
		{"full\nbatch_size: 1024", facts(4096, 5000, short, 0), settings{1.9e-5, 0.1, 10, 1024, 0, []int{24}}},
		{"full\ntask_type: dpo", facts(4096, 5000, short, 0), settings{9.4e-7, 0.1, 1, 16, 0, []int{24}}},
		{"full\nlanes: 2\neval_steps: 0", facts(768, 5000, short, 500), settings{5e-5, 0.1, 3, 16, 0, []int{24}}},
		{"full\nnum_epochs: 100", facts(768, 80, short, 20), settings{5e-5, 0.1, 100, 8, 50, []int{24}}},
		{"lora", facts(4096, 60, append(short, 500), 0), settings{1.9e-4, 0.1, 10, 8, 0, []int{512}}},
		{"lora\nlearning_rate: 1e-5", facts(384, 500, append(short, 25), 0), settings{1e-5, 0.1, 3, 8, 0, []int{32}}},
		{"full\nwarmup_steps: 3\nmax_steps: 9\nsequence_len: 64", facts(384, 5000, short, 60), settings{1e-4, 0, 0, 16, 0, []int{24}}},
	} {
		for _, machines := range []string{"", "\nnodes: 2\nmax_nodes: 16"} {
			s := resolved(t, recipeOf(t, recipe+tt.recipe+machines), tt.facts)
			got := settings{s.LearningRate, s.WarmupRatio, s.NumEpochs, s.Lanes * s.MicroBatchSize, s.EvalSteps, s.LengthBuckets}
			if !reflect.DeepEqual(got, tt.want) {
				t.Errorf("%q, %d examples, width %d: %+v, want %+v", tt.recipe+machines, tt.facts.Tokens.Examples,
					tt.facts.Base.Width, got, tt.want)
			}
			if err := checkSpec(s); err != nil {
				t.Errorf("%s: %v", tt.recipe, err)
			}
		}
	}
}

func TestATinyClassCountsAsTenExamples(t *testing.T) {
	for _, tt := range []struct {
		classes map[string]int
		want    []float64
	}{
		{map[string]int{"a": 80, "b": 20, "c": 20}, []float64{0.5, 2, 2}},
		{map[string]int{"a": 80, "b": 15, "c": 5}, []float64{0.5, 8.0 / 3, 4}},
		{map[string]int{"a": 30, "b": 30, "c": 1}, nil},
	} {
		f := facts(384, 100, []int{20}, 0)
		f.Data.Labels = []string{"a", "b", "c"}
		f.Data.Classes = tt.classes

		got := resolved(t, recipeOf(t, small+"\ntask_type: seq_cls"), f).ClassWeights
		if !slices.Equal(got, tt.want) {
			t.Errorf("%v: the weights are %v, want %v", tt.classes, got, tt.want)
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
		{"one long text limits no lane", "seq_cls", 768, 320, 26, 512, 4, 4},
		{"short chats", "causal_lm", 576, 300, 60, 128, 4, 2},
		{"one long chat", "causal_lm", 576, 300, 60, 512, 4, 2},
		{"long chats", "causal_lm", 576, 300, 400, 512, 8, 1},
		{"a large model", "causal_lm", 4096, 300, 60, 128, 8, 1},
	} {
		f := facts(tt.width, tt.examples, append(slices.Repeat([]int{tt.mean}, 999), tt.longest), 0)
		for _, machines := range []string{"", "\nnodes: 8\nmax_nodes: 16"} {
			recipe := recipeOf(t, small+"\ntask_type: "+tt.task+machines)
			for _, s := range []job.Spec{resolved(t, recipe, f), resumed(t, recipe, f)} {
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
		{"lora", true, false, settings{1e-3, 1e-2, 4, 0}},
		{"lora", true, true, settings{1e-3, 1e-2, 8, 0}},
		{"lora\nlabels: [a, b, c, d]", true, false, settings{1e-3, 1e-2, 6, 0}},
		{"lora", false, false, settings{1e-3, 0, 4, 0}},
		{"full", true, false, settings{1e-4, 1e-3, 4, 0}},
		{"prompt", true, false, settings{1e-2, 0, 4, 0}},
		{"lora\nlearning_rate: 1e-4\neval_steps: 5", true, false, settings{1e-4, 1e-3, 4, 0}},
		{"lora\neval_steps: 2", true, false, settings{1e-3, 1e-2, 4, 0}},
		{"lora\nhead_learning_rate: 0\nload_best_model_at_end: true", true, false, settings{1e-3, 0, 4, 0}},
		{"feature", true, false, settings{1, 0, 4, 0}}, // its saved recipe can be run with another method
	} {
		f := facts(384, 400, []int{20}, 100)
		f.Base.NewEncoderHead = tt.newHead
		f.Data.Pairs = tt.pairs

		recipe := recipeOf(t, strings.Replace(small, "lora", tt.keys+"\ntask_type: seq_cls", 1))
		for _, s := range []job.Spec{resolved(t, recipe, f), resumed(t, recipe, f)} {
			if got := (settings{s.LearningRate, s.HeadLearningRate, s.NumEpochs, s.MaxLossIncrease}); got != tt.want {
				t.Errorf("%q, new head %v, pairs %v: %+v, want %+v", tt.keys, tt.newHead, tt.pairs, got, tt.want)
			}
		}
	}
}

func TestSettingsSayWhereTheyCameFrom(t *testing.T) {
	r := with(t, recipeOf(t, small+"init_from: a\nseed: 7\ntask_type: causal_lm"), "weight_decay=0.1")

	f := facts(384, 240, []int{20}, 60)
	f.Adapter.Tuning = &job.Tuning{LoRA: &job.LoRA{R: 3, LoraAlpha: 5, TargetModules: []string{"c_fc"}}}
	spec, settings, err := Resolve(r, f)
	if err != nil {
		t.Fatal(err)
	}
	_, onResuming, _ := Resolve(r, Facts{Saved: &spec})

	for _, tt := range []struct {
		settings  []Setting
		key, want string
	}{
		{settings, "seed", "7 file false "},
		{settings, "weight_decay", "0.1 flag false "},
		{settings, "lora.r", "3 init_from false "},
		{settings, "adam_beta1", "0.9 default false as in transformers"},
		{settings, "num_epochs", "4 default true for enough steps"},
		{settings, "length_buckets", "[24] default true the longest example, in tokens"},
		{onResuming, "num_epochs", "4 checkpoint false "},
	} {
		s := tt.settings[slices.IndexFunc(tt.settings, func(s Setting) bool { return s.Key == tt.key })]
		if got := fmt.Sprintf("%s %s %t %s", s.Text(), s.Source, s.Chosen, s.Reason); got != tt.want {
			t.Errorf("%s: %q, want %q", tt.key, got, tt.want)
		}
	}
}

func TestOnlyChoicesThatMatterAreShown(t *testing.T) {
	for keys, want := range map[string]string{
		"feature\ntask_type: seq_cls": "val_set_size length_buckets",
		"full\ntask_type: causal_lm": "val_set_size batch_size lanes length_buckets num_epochs learning_rate warmup_ratio " +
			"eval_steps max_loss_increase",
	} {
		_, settings, _ := Resolve(recipeOf(t, strings.Replace(small, "lora", keys, 1)), facts(384, 240, []int{20}, 60))

		var chosen []string
		for _, s := range settings {
			if s.Chosen {
				chosen = append(chosen, s.Key)
			}
		}
		if got := strings.Join(chosen, " "); got != want {
			t.Errorf("%s\nwant %s", got, want)
		}
	}
}

func TestBestModelNeedsAChosenSplit(t *testing.T) {
	r := recipeOf(t, small+"load_best_model_at_end: true")
	if _, _, err := Resolve(r, facts(384, 10, nil, 0)); err == nil || !strings.Contains(err.Error(), "needs validation data") {
		t.Errorf("error %v; want one about the missing validation set", err)
	}
	if _, _, err := Resolve(r, facts(384, 80, nil, 20)); err != nil {
		t.Error(err)
	}
}

func TestDefaultsOfTasks(t *testing.T) {
	for task, want := range map[tasks.Task]string{
		tasks.CausalLM: "drop", tasks.Seq2SeqLM: "drop", tasks.SeqCls: "truncate", tasks.Regression: "truncate", tasks.MaskedLM: "",
	} {
		r := recipeOf(t, small+"task_type: "+string(task))
		if got := r.Spec().ExcessLengthStrategy; got != want {
			t.Errorf("%s has excess_length_strategy %q, want %q", task, got, want)
		}
	}

	if got := ForTask(job.Objective{}, tasks.MaskedLM).MLMProbability; got != 0.15 {
		t.Errorf("mlm_probability is %v, want 0.15", got)
	}
	if got := ForTask(job.Objective{Temperature: 2}, tasks.GRPO); got.Temperature != 2 || got.NumGenerations != 8 || got.Beta != 0 {
		t.Errorf("%+v", got)
	}
}

func TestPaddedLengthsComeFromOneList(t *testing.T) {
	list := []int{8, 16, 24, 32, 40, 48, 56, 64, 80, 96, 112, 128, 160, 192, 224, 256, 320, 384, 448, 512, 640}
	for n := range 641 {
		if i, _ := slices.BinarySearch(list, n); job.PaddedLength(n) != list[i] {
			t.Errorf("%d tokens are padded to %d, want %d", n, job.PaddedLength(n), list[i])
		}
	}
}

// A chosen max_target_length is restored on resuming, but is left out of the saved recipe.
func TestChosenTargetLengthIsKept(t *testing.T) {
	r := recipeOf(t, small)
	f := factsFor(tasks.Seq2SeqLM)

	for _, s := range []job.Spec{resolved(t, r, f), resumed(t, r, f)} {
		all, leftOut := r.Complete(s)
		isListed := slices.ContainsFunc(leftOut, func(s Setting) bool { return s.Key == "max_target_length" && s.Text() == "16" })
		if all.Has("max_target_length") || !isListed {
			t.Errorf("the saved recipe has %q, and leaves out %v", all.Written(), leftOut)
		}
	}
}

// Raising the limit, as the warning about long examples says, must not pad every row to it.
func TestSequenceLenIsOnlyALimit(t *testing.T) {
	f := facts(384, 400, slices.Concat(slices.Repeat([]int{8}, 300), slices.Repeat([]int{100}, 100)), 0)

	want := resolved(t, recipeOf(t, small), f)
	got := resolved(t, recipeOf(t, small+"sequence_len: 4096"), f)
	if !reflect.DeepEqual(got.Batching, want.Batching) || got.SequenceLen != 4096 {
		t.Errorf("sequence_len %d with %+v, want 4096 with %+v", got.SequenceLen, got.Batching, want.Batching)
	}

	if got := resolved(t, recipeOf(t, small+"length_buckets: [32, 64]"), f).SequenceLen; got != 64 {
		t.Errorf("sequence_len is %d, want the last of length_buckets", got)
	}
}

func TestTheBatchFollowsFromAnyOfItsKeys(t *testing.T) {
	short := facts(384, 5000, []int{20}, 0)
	long := facts(4096, 2000, []int{500}, 0)

	for _, tt := range []struct {
		keys  string
		facts Facts
		want  string // lanes x micro_batch_size, or a part of the error
	}{
		{"", short, "4 x 4"},
		{"batch_size: 8", short, "4 x 2"},
		{"batch_size: 128", short, "8 x 16"},
		{"batch_size: 1", short, "1 x 1"},
		{"batch_size: 6", short, "3 x 2"},
		{"batch_size: 128", long, "128 x 1"},
		{"batch_size: 17", long, "17 x 1"},
		{"batch_size: 16384", long, "4096 x 4"},
		{"batch_size: 64\nlanes: 16", short, "16 x 4"},
		{"batch_size: 64\nmicro_batch_size: 32", short, "2 x 32"},
		{"lanes: 8", short, "8 x 2"},
		{"lanes: 64", short, "64 x 1"},
		{"micro_batch_size: 1", short, "16 x 1"},
		{"lanes: 3\nmicro_batch_size: 7", short, "3 x 7"},
		{"batch_size: 16\nlanes: 3", short,
			"r.yaml:4: batch_size: 16 cannot be divided among 3 lanes; expected a multiple of lanes, such as 15"},
		{"batch_size: 16\nmicro_batch_size: 3", short, "16 is not a multiple of micro_batch_size 3"},
		{"batch_size: 16\nlanes: 2\nmicro_batch_size: 2", short, "16, but lanes 2 x micro_batch_size 2 is 4; leave one of the three out"},
		{"batch_size: 0", short, "batch_size: 0; expected a number from 1"},
	} {
		r, _ := Parse("r.yaml", []byte(small+tt.keys))
		s, _, err := Resolve(r, tt.facts)

		isRight := fmt.Sprintf("%d x %d", s.Lanes, s.MicroBatchSize) == tt.want && s.BatchSize == s.Lanes*s.MicroBatchSize
		if err != nil {
			isRight = strings.Contains(err.Error(), tt.want)
		}
		if !isRight {
			t.Errorf("%q: %d = %d x %d, error %v; want %s", tt.keys, s.BatchSize, s.Lanes, s.MicroBatchSize, err, tt.want)
		}
	}
}

// The recipe that a run saves has all three keys.
func TestAChangeOfTheBatchReplacesOneOtherKey(t *testing.T) {
	saved := recipeOf(t, small+"batch_size: 16\nlanes: 4\nmicro_batch_size: 4")

	for changes, want := range map[string]string{
		"batch_size=32": "4 x 8", "lanes=8": "8 x 2", "micro_batch_size=1": "16 x 1", "lanes=3 micro_batch_size=1": "3 x 1",
	} {
		r := with(t, saved, strings.Fields(changes)...)
		s := resolved(t, r, Facts{})
		if got := fmt.Sprintf("%d x %d", s.Lanes, s.MicroBatchSize); got != want || len(r.Notes()) != 1 {
			t.Errorf("%s: %s after %q, want %s", changes, got, r.Notes(), want)
		}
	}
}
