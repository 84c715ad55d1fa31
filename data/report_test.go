package data

import (
	"strings"
	"testing"

	"carillon/data/guess"
	"carillon/data/schema"
	"carillon/job"
	"carillon/job/tasks"
)

func withWarnings(r Report) string {
	return strings.Join(append([]string{r.String()}, r.Warnings()...), "\nwarning: ")
}

func TestReport(t *testing.T) {
	read := ReadReport{
		Duplicates: 4, Overlap: 1,
		Sources: []Source{
			{
				Dataset: job.Dataset{Path: "train.csv", Type: schema.TypeClassification}, Reading: guess.Reading{Guessed: true},
				Examples: 61, BadRows: 2, BadRowErrors: []string{"train.csv:9: no field \"label\""},
			},
			{
				Dataset: job.Dataset{Path: "test.jsonl", Type: schema.TypePromptCompletion}, Examples: 1, Validation: 1,
				Reading: guess.Reading{Guessed: true, HadType: true},
			},
		},
	}
	r := Report{
		ReadReport: read, Task: tasks.SeqCls, Method: "lora", Balance: "none", SequenceLen: 32,
		Train: 50, Examples: 50, Validation: 10, ValidationExamples: 10, Tokens: 400, ValidationTokens: 90, P50: 7, P95: 20, Longest: 32,
		Truncated: 12, LongestLeftOut: 44, LongestLeftOutFrom: "train.csv:5", Padding: Padding{Text: 400, Computed: 1600},
		Labels: []LabelCount{{"bad", 46, 9}, {"good", 4, 1}},
	}

	want := `train.csv: 61 examples of type classification (guessed), 2 bad, skipped
  skipped train.csv:9: no field "label"
test.jsonl: 1 example of type prompt_completion, 1 for validation
training    50 examples, 400 tokens; lengths: median 7, 95 % up to 20, longest 32
validation  10 examples, 90 tokens
labels      bad: 46 (92.0 %), good: 4 (8.0 %)
too long    0 examples dropped, 12 truncated to sequence_len 32; the longest had 44 tokens, in train.csv:5
duplicates  4 examples equal to an earlier one, kept
overlap     1 training example also in the validation set, kept
batches     75.0 % of the tokens are padding
warning: only 50 examples; method lora should have 100 or more: watch the validation loss
warning: class "bad" has more than ten times the examples of "good": consider balance: weights or sampling
warning: 20.0 % of the examples are longer than sequence_len 32, and are truncated: raise it, or set excess_length_strategy
warning: more than half of the tokens in a lane are padding: leave out length_buckets and packed_lengths, or lower sequence_len`
	if got := withWarnings(r); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestWhoTruncatesIsNotToldToTruncate(t *testing.T) {
	r := Report{Examples: 50, Dropped: 50, SequenceLen: 64, Truncates: true}
	got := strings.Join(r.Warnings(), "\n")
	if strings.Contains(got, "excess_length_strategy") || !strings.Contains(got, "no room for the answer") {
		t.Error(got)
	}
}

func TestFewDroppedExamplesAreEnoughForAWarning(t *testing.T) {
	for _, tt := range []struct {
		dropped, truncated, context int
		want                        string
	}{
		{1, 0, 0, ""}, {0, 4, 0, ""},
		{4, 0, 1024, "4.0 % of the examples are longer than sequence_len 512, and are dropped: raise it"},
		{1, 9, 512, "dropped or truncated: that is the base model's limit"},
	} {
		r := Report{
			Examples: 90 - tt.dropped, Validation: 10, ValidationExamples: 10, SequenceLen: 512, ContextLength: tt.context,
			Dropped: tt.dropped, Truncated: tt.truncated,
		}
		if got := strings.Join(r.Warnings(), "\n"); (got == "") != (tt.want == "") || !strings.Contains(got, tt.want) {
			t.Errorf("%+v: %q", tt, got)
		}
	}
}

func TestReportOfTexts(t *testing.T) {
	r := Report{
		Task: tasks.CausalLM, Method: "full", SequenceLen: 8, Train: 2, Examples: 5, Tokens: 15, TrainedTokens: 9, P50: 3, P95: 4,
		Longest: 4, Padding: Padding{Text: 15, Computed: 16},
		EmptyCompletions: 1, FirstEmpty: "x:2", Unusable: 2, FirstUnusable: "x:1: why",
	}

	want := `training    5 examples, 15 tokens, 60.0 % of them with loss; lengths: median 3, 95 % up to 4, longest 4
validation  none
unusable    2 examples dropped; the first: x:1: why
batches     2 packs of 5 examples; 6.2 % of the tokens are padding
warning: only 5 examples; method full should have 1000 or more, and ` +
		`there is no validation set, so you will not notice overfitting: set val_set_size or test_datasets
warning: 1 completion without text, such as x:2: the model learns to give empty answers
warning: 28.6 % of the records are left out for reasons other than their length: see the data report`
	if got := withWarnings(r); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}

	r.Task = tasks.Seq2SeqLM
	r.TrainedTokens = 7
	r.LongestTarget = 3
	r.MaxTargetLength = 3
	r.Truncated = 5
	r.LongTargets = 2
	if got := withWarnings(r); !strings.Contains(got, "15 tokens, targets of 7 tokens, the longest 3;") ||
		!strings.Contains(got, "5 truncated to sequence_len 8 or max_target_length 3") ||
		!strings.Contains(got, "are longer than sequence_len 8 or max_target_length 3, and are truncated: raise it") {
		t.Errorf("got\n%s", got)
	}

	r.Task = tasks.Regression
	r.Values = ValueRange{-1, 4, 10}
	if got := withWarnings(r); !strings.Contains(got, "from -1 to 4, on average 2\n") {
		t.Errorf("got\n%s", got)
	}
}

func TestARecipeMayDeclineAValidationSet(t *testing.T) {
	for examples, wantWarning := range map[int]bool{49: true, 50: false, 500: false} {
		r := Report{Task: tasks.CausalLM, Method: "lora", Examples: examples}
		if got := r.overfittingWarning(); !strings.Contains(got, "no validation set") || strings.Contains(got, "watch") {
			t.Errorf("%d examples: %q", examples, got)
		}

		r.TrainsOnAll = true
		if got := r.overfittingWarning(); (got != "") != wantWarning {
			t.Errorf("%d examples and val_set_size 0: %q", examples, got)
		}
	}
}

func TestTheReportSaysThatPlainTextsAreCut(t *testing.T) {
	for text, want := range map[string]bool{"ab": false, "abcdefghijklmnopqrstuvwxyz": true} {
		spec := listSpec(t, schema.TypeText, `{"text":"`+text+`"}`, `{"text":"cd"}`)
		spec.TaskType = tasks.CausalLM

		_, report, err := prepare(t, byteTokenizer(t, end), spec)
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Contains(report.Summary(), "became several examples"); got != want {
			t.Errorf("the report of %q is\n%s", text, report.Summary())
		}
	}
}

func TestUnusedImagesGetAWarning(t *testing.T) {
	columns := []*guess.Column{{Name: "id", Role: guess.NotUsed}, {Name: "images", Role: guess.NotUsed}}
	r := Report{Task: tasks.CausalLM, Method: "lora", Examples: 1000, Validation: 10}
	r.Sources = []Source{{Dataset: job.Dataset{Path: "vqa.json"}, Reading: guess.Reading{Columns: columns}}}

	const want = `vqa.json: the column "images" is not used, because Carillon trains only on text`
	if got := r.Warnings(); len(got) != 1 || !strings.HasPrefix(got[0], want) {
		t.Errorf("%q, want %q", got, want)
	}
}
