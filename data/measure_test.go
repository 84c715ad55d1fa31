package data

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"carillon/internal/testtool"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/job/tasks"
)

// planned reads and measures the data of a recipe, and returns its spec.
func planned(t *testing.T, r recipe.Recipe, m Model, encoderDecoder bool) (*Corpus, job.Spec, error) {
	facts := &recipe.Facts{Base: recipe.Base{Context: m.ContextLength}}

	c, err := Open(t.Context(), r, facts, tasks.Decoder, nil)
	if err != nil {
		return nil, job.Spec{}, err
	}

	spec, err := c.Resolve(context.Background(), r, facts, encoderDecoder)
	if err != nil || m.Tokenizer == nil {
		return c, spec, err
	}

	spec, err = c.Measure(t.Context(), r, facts, m.Tokenizer)
	return c, spec, err
}

func TestChosenSplit(t *testing.T) {
	testtool.Long(t)
	for _, tt := range []struct {
		keys                 string
		examples, validation int
	}{
		{"", 19, 0}, {"", 300, 60}, {"", 2000, 200}, {"", 20000, 1000},
		{"val_set_size: 0", 300, 0}, {"val_set_size: 7", 300, 7},
	} {
		file := filepath.Join(t.TempDir(), "data.csv")
		rows := []byte("text,label\n")
		for i := range tt.examples {
			rows = fmt.Appendf(rows, "text %d,class %d\n", i, i%2)
		}
		if err := os.WriteFile(file, rows, 0o644); err != nil {
			t.Fatal(err)
		}

		written, err := recipe.Parse("r.yaml", fmt.Appendf(nil, "base_model: b\nmethod: lora\ndatasets: [{path: %q}]\n%s", file, tt.keys))
		if err != nil {
			t.Fatal(err)
		}

		c, spec, err := planned(t, written, Model{}, false)
		if err != nil {
			t.Fatal(err)
		}

		if got := c.examples.countValidation(); got != tt.validation {
			t.Errorf("%d examples, %q: %d are held out, want %d", tt.examples, tt.keys, got, tt.validation)
		}
		if again, err := Load(t.Context(), spec, nil); err != nil || !reflect.DeepEqual(whole(again.examples), whole(c.examples)) {
			t.Errorf("%d examples: val_set_size %v gives another split (%v)", tt.examples, spec.ValSetSize, err)
		}
	}
}

func TestLargeGroupsAreNotHeldOutUnasked(t *testing.T) {
	for _, groups := range []int{1, 2} {
		c := &Corpus{}
		for i := range 100 {
			c.examples = append(c.examples, entry{SplitKey: fmt.Sprint(i % groups)})
		}

		var v ValidationSplit
		if v.canHoldOut(c.examples, 0.2, ReadSettings{Seed: 42}) || c.examples.countValidation() > 0 {
			t.Errorf("%d groups: a fifth of the examples may be held out", groups)
		}
	}
}

func TestChosenLengthIsValidForSingleWords(t *testing.T) {
	written, err := recipe.Parse("r.yaml",
		fmt.Appendf(nil, "base_model: b\nmethod: lora\ndatasets: [{path: %q}]", file(t, "x.csv", "text,label\na,yes\nthe,no\n")))
	if err != nil {
		t.Fatal(err)
	}

	tok := fixture(t, "bert-uncased")
	if _, spec, err := planned(t, written, Model{Tokenizer: tok}, false); err != nil || spec.SequenceLen < minSequenceLen(tok) {
		t.Errorf("sequence_len %d, error %v; want at least %d", spec.SequenceLen, err, minSequenceLen(tok))
	}
}

// The sources have 3 and 21 tokens, the targets 3 and 35.
func TestTargetsGetALengthOfTheirOwn(t *testing.T) {
	rows := fmt.Sprintf("source,target\nabc,ab\n%s,%s\n", strings.Repeat("s", 21), strings.Repeat("t", 34))
	model := Model{Tokenizer: byteTokenizer(t, end)}
	for keys, want := range map[string]struct{ source, target, tooLong int }{
		"":                      {24, 40, 0},
		"max_target_length: 99": {24, 99, 0},
		"sequence_len: 200":     {200, 40, 0},
		"sequence_len: 36":      {36, 36, 0},
		"sequence_len: 30":      {30, 8, 1},
		"sequence_len: 30\nexcess_length_strategy: truncate": {30, 30, 1},
	} {
		written, err := recipe.Parse("r.yaml",
			fmt.Appendf(nil, "base_model: b\nmethod: lora\ndatasets: [{path: %q, type: seq2seq}]\n%s", file(t, "x.csv", rows), keys))
		if err != nil {
			t.Fatal(err)
		}

		c, spec, err := planned(t, written, model, true)
		if err != nil {
			t.Fatal(err)
		}

		_, r, err := rowsOf(t, c, spec, model.Tokenizer, 0)
		if err != nil || spec.SequenceLen != want.source || spec.MaxTargetLength != want.target || r.Dropped+r.Truncated != want.tooLong {
			t.Errorf("%q: lengths %d and %d, %d too long, error %v; want %+v",
				keys, spec.SequenceLen, spec.MaxTargetLength, r.Dropped+r.Truncated, err, want)
		}
		if want.tooLong > 0 && r.limits() != fmt.Sprint("max_target_length ", want.target) {
			t.Errorf("%q: only a target is too long, but the report blames %s", keys, r.limits())
		}
		if cuts := spec.Input.MaxTargetLength; (cuts > 0) != strings.Contains(keys, "99") {
			t.Errorf("%q: new targets are cut to %d tokens; want that only if the recipe says so", keys, cuts)
		}
	}
}
