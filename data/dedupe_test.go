package data

import (
	"strings"
	"testing"

	"carillon/data/chat"
	"carillon/data/schema"
	"carillon/job"
)

func TestDropDuplicates(t *testing.T) {
	chat := func(answer string) schema.Example {
		return schema.Example{
			Type: schema.TypeMessages, Messages: []chat.Message{{Role: "user", Content: "hi"}, {Role: "assistant", Content: answer}},
		}
	}
	examples := []schema.Example{
		completion("a", "b"), completion("a", "b"), completion("ab", ""), completion("", "ab"), asValidation(completion("a", "b")),
		chat("x"), chat("y"), chat("x"),
		{Type: schema.TypeRegression, Text: "a", Value: 1}, {Type: schema.TypeRegression, Text: "a", Value: 2},
		text("t"), continued(text("t")), text("t"), text("t"), // the second and third are chunks of one text
	}

	for _, drop := range []bool{false, true} {
		r := corpusOf(examples...)
		n := r.examples.dropDuplicates(drop)
		want := len(examples)
		if drop {
			want -= 3
		}
		if n != 3 || len(r.examples) != want {
			t.Errorf("drop %v: %d duplicates, %d examples; want 3 and %d", drop, n, len(r.examples), want)
		}
	}
}

func TestDropOverlap(t *testing.T) {
	for _, tt := range []struct {
		train, validation schema.Example
		want              int
	}{
		{completion("A  ﬁne\nday", "x"), completion("a fine DAY ", "y"), 1},
		{completion("a", "x"), completion("b", "x"), 0},
		{completion("", "x y"), completion("", "X Y"), 1},
		{completion("", "x"), completion("", "y"), 0},
		{schema.Example{Text: "a", Text2: "b"}, schema.Example{Text: "a", Text2: "B"}, 1},
		{schema.Example{Text: "ab"}, schema.Example{Text: "a", Text2: "b"}, 0},
		{
			schema.Example{Messages: []chat.Message{{Role: "user", Content: "Hi"}, {Role: "assistant", Content: "x"}}},
			schema.Example{Messages: []chat.Message{{Role: "user", Content: "hi"}, {Role: "assistant", Content: "y"}}}, 1,
		},
		{
			schema.Example{Messages: []chat.Message{{Role: "user", Content: "Hi"}, {Role: "assistant", Content: "x"}}},
			schema.Example{Messages: []chat.Message{{Role: "user", Content: "ho"}, {Role: "assistant", Content: "x"}}}, 0,
		},
	} {
		for _, drop := range []bool{false, true} {
			r := corpusOf(completion("other", "z"), tt.train, asValidation(tt.validation))
			must(0, r.checkOverlap(t.Context(), drop))
			n := r.report.Overlap

			left := 3
			if drop {
				left -= tt.want
			}
			if n != tt.want || len(r.examples) != left || !r.examples[left-1].Validation {
				t.Errorf("%+v and %+v: overlap %d, %d left; want %d and %d", tt.train, tt.validation, n, len(r.examples), tt.want, left)
			}
		}
	}
}

func TestLoadReportsDroppedExamples(t *testing.T) {
	train := file(t, "train.jsonl", `{"prompt":"a","completion":"b"}
{"prompt":"a","completion":"b"}
{"prompt":"c","completion":"d"}
`)
	test := file(t, "test.jsonl", `{"prompt":" C","completion":"e"}`)
	spec := job.Spec{
		Data: job.Data{
			Datasets:                  []job.Dataset{{Path: train}},
			TestDatasets:              []job.Dataset{{Path: test}},
			DatasetExactDeduplication: true,
			RemoveOverlap:             true,
			Balance:                   "none",
		},
		Tokenization: job.Tokenization{SequenceLen: 8},
		Tuning:       job.Tuning{Method: "lora"},
	}

	out, report, err := prepare(t, byteTokenizer(t, end), spec)
	if err != nil {
		t.Fatal(err)
	}

	if len(out) != 2 || report.Duplicates != 1 || report.Overlap != 1 {
		t.Errorf("%d rows, %d duplicates, overlap %d; want 2, 1 and 1", len(out), report.Duplicates, report.Overlap)
	}
	for _, want := range []string{
		"duplicates  1 example equal to an earlier one, dropped\n",
		"overlap     1 training example also in the validation set, dropped\n",
	} {
		if !strings.Contains(report.String()+"\n", want) {
			t.Errorf("the report lacks %q:\n%s", want, report)
		}
	}
}

// The split never holds out the last example of a class.
func TestSplitKeepsAllClasses(t *testing.T) {
	for seed := range uint64(50) {
		examples := labeled("a", "a", "a", "a", "b", "c", "c")
		for i := range examples {
			examples[i].SplitKey = string(rune('a' + i))
		}
		if err := splitExamples(examples, 4, seed); err != nil {
			t.Fatal(err)
		}

		left := map[string]int{}
		for _, x := range examples {
			if !x.Validation {
				left[x.Label]++
			}
		}
		if len(left) != 3 || countValidation(examples) != 4 {
			t.Errorf("seed %d: %v left, %d held out", seed, left, countValidation(examples))
		}
	}

	examples := labeled("a", "b")
	examples[1].SplitKey = "other"
	if err := splitExamples(examples, 1, 1); err == nil || !strings.Contains(err.Error(), "last examples of some class") {
		t.Errorf("err = %v; want one about classes", err)
	}
}
