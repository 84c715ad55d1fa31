package data

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"

	"carillon/data/schema"
	"carillon/job"
	"carillon/job/tasks"
)

// file writes a file and returns its path.
func file(t *testing.T, name, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	return path
}

// read returns the examples of some datasets.
func read(ctx context.Context, sets ...job.Dataset) ([]schema.Example, Report, error) {
	return readWhole(ctx, ReadSettings{Datasets: sets}, tasks.Decoder, nil)
}

// equal compares examples without their records.
func equal(a, b []schema.Example) bool {
	return slices.EqualFunc(a, b, func(x, y schema.Example) bool {
		x.Record = y.Record
		return reflect.DeepEqual(x, y)
	})
}

func TestReadJSONLines(t *testing.T) {
	for _, tt := range []struct {
		name, kind, text string
		want             []schema.Example
	}{
		{"pairs", schema.TypePromptCompletion, `{"prompt":"a","completion":"b","more":1}` + "\n\n" + `{"prompt":"","completion":"c"}`,
			[]schema.Example{{Prompt: "a", Completion: "b", From: "x.jsonl:1"}, {Completion: "c", From: "x.jsonl:3"}}},
		{"pairs, guessed", "", `{"completion":"b","prompt":"a","more":3}` + "\r\n",
			[]schema.Example{{Prompt: "a", Completion: "b", From: "x.jsonl:1"}}},
		{"text", schema.TypeText, `{"text":"a\nb"}`, []schema.Example{{Text: "a\nb", From: "x.jsonl:1"}}},
		{"text, by its alias", "completion", `{"text":"a"}`, []schema.Example{{Text: "a", From: "x.jsonl:1"}}},
		{"text, guessed", "", `{"text":"é"}`, []schema.Example{{Text: "é", From: "x.jsonl:1"}}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			got, report, err := read(t.Context(), job.Dataset{Path: file(t, "x.jsonl", tt.text), Type: tt.kind})
			if err != nil {
				t.Fatal(err)
			}

			for i := range tt.want {
				tt.want[i].Type = schema.TypeText
				if tt.want[i].Completion != "" {
					tt.want[i].Type = schema.TypePromptCompletion
				}
			}

			if !equal(got, tt.want) {
				t.Errorf("got %+v, want %+v", got, tt.want)
			}
			if s := report.Sources[0]; s.Type == "" || s.Examples != len(got) {
				t.Errorf("report %+v", s)
			}
		})
	}
}

func TestReadErrors(t *testing.T) {
	good := `{"prompt":"a","completion":"b"}` + "\n"
	for _, tt := range []struct{ name, kind, text, want string }{
		{"x.jsonl", "", "\n \n", ": no examples"},
		{
			"x.jsonl", "", good + good + `{"prompt":"a"}`,
			`:3: no field "completion", which type prompt_completion needs; the fields are "prompt"`,
		},
		{
			"x.jsonl", "", `{"prompt":null,"completion":"b"}`,
			`: no examples: 1 record with a missing value; the first: x.jsonl:1: field "prompt" is null, expected a string`,
		},
		{"x.jsonl", "", good + `{"prompt":3,"completion":"b"}`, `:2: field "prompt" is the number 3`},
		{"x.jsonl", "", good + `{"prompt":"a","completion":["b"]}`, `:2: field "prompt" is a string, but the other one is a list`},
		{
			"x.jsonl", "", `{"prompt":"a","completion":""}`,
			`: no examples: 1 record with a missing value; the first: x.jsonl:1: field "completion" is empty`,
		},
		{"x.json", "", "[" + good + `,{"prompt":"a","completion":[{}]}]`, `, element 2 (line 2): field "prompt" is a string, but`},
		{
			"x.csv", "", "prompt,completion\nc,\n",
			`: no examples: 1 record with a missing value; the first: x.csv:2: field "completion" is empty`,
		},
		{"x.csv", "", "", ": empty"},
		{"x.csv", "", "a,b", ": no examples"},
		{"x.txt", schema.TypePromptCompletion, "a", `: plain text cannot be of type "prompt_completion"`},
	} {
		path := file(t, tt.name, tt.text)
		_, _, err := read(t.Context(), job.Dataset{Path: path, Type: tt.kind})
		if err == nil || !strings.Contains(err.Error(), "datasets[0] "+path+tt.want) {
			t.Errorf("%q: err = %v; want the path and %q", tt.text, err, tt.want)
		}
	}
}

func TestReadPathErrors(t *testing.T) {
	for _, tt := range []struct {
		sets []job.Dataset
		want string
	}{
		{nil, "datasets: missing"},
		{[]job.Dataset{{Path: "gs://bucket/x.jsonl"}}, "datasets[0] gs://bucket/x.jsonl: gs:// is not supported"},
	} {
		if _, _, err := read(t.Context(), tt.sets...); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%v: err = %v; want %q", tt.sets, err, tt.want)
		}
	}

	for _, name := range []string{"none.jsonl", "none.txt"} {
		if _, _, err := read(t.Context(), job.Dataset{Path: name}); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("%s: err = %v; want one that says the file does not exist", name, err)
		}
	}

	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, _, err := read(ctx, job.Dataset{Path: file(t, "x.jsonl", `{"text":"a"}`)}); err == nil {
		t.Error("reading continues after the context was canceled")
	}
}

func TestLongTextIsCutAtEmptyLines(t *testing.T) {
	paragraph := strings.Repeat("word ", 1000) + "\n\n"
	text := strings.Repeat(paragraph, 10)
	got, _, err := read(t.Context(), job.Dataset{Path: file(t, "x.txt", text)})
	if err != nil {
		t.Fatal(err)
	}

	var all strings.Builder
	for i, x := range got {
		all.WriteString(x.Text)
		if !strings.HasSuffix(x.Text, "\n\n") || x.Continued != (i < len(got)-1) {
			t.Errorf("chunk %d ends with %q, continued %v", i, x.Text[len(x.Text)-5:], x.Continued)
		}
	}

	if len(got) != 3 || all.String() != text {
		t.Errorf("%d chunks of %d bytes in all, want 3 of %d", len(got), all.Len(), len(text))
	}
}

// groups returns examples with the split keys a, b, c and so on. sizes gives the number of examples for each key.
func groups(sizes ...int) []schema.Example {
	var out []schema.Example
	for g, n := range sizes {
		for range n {
			out = append(out, schema.Example{Text: "x", SplitKey: string(rune('a' + g))})
		}
	}
	return out
}

// Renaming a file, sorting it, or repeating a record moves no example to the other split.
func TestSplitDoesNotDependOnFileOrOrder(t *testing.T) {
	split := func(from string, step int) map[string]bool {
		var examples []schema.Example
		for i := range 100 {
			examples = append(examples, schema.Example{
				Type: schema.TypePromptCompletion, Completion: strconv.Itoa((i * step) % 100 / 2), From: fmt.Sprintf("%s:%d", from, i+1),
			})
		}
		if err := splitExamples(examples, 0.2, 42); err != nil {
			t.Fatal(err)
		}

		held := map[string]bool{}
		for _, x := range examples {
			if was, ok := held[x.Completion]; ok && was != x.Validation {
				t.Fatalf("one of two equal records is held out: %q", x.Completion)
			}
			held[x.Completion] = x.Validation
		}
		return held
	}

	if a, b := split("a.jsonl", 1), split("renamed.jsonl", 7); !maps.Equal(a, b) {
		t.Error("another file name or order gives another split")
	}
}

func TestSplitHoldsWholeGroupsOut(t *testing.T) {
	for _, tt := range []struct {
		size     float64
		min, max int
	}{{0, 0, 0}, {0.1, 2, 9}, {0.5, 10, 18}, {3, 3, 9}, {19, 10, 19}} {
		for seed := range uint64(20) {
			x := groups(3, 1, 7, 2, 5, 2)
			if err := splitExamples(x, tt.size, seed); err != nil {
				t.Fatal(err)
			}

			state := map[string]bool{}
			for i, e := range x {
				if was, ok := state[e.SplitKey]; ok && was != e.Validation {
					t.Fatalf("size %v, seed %d: group %s is cut at %d", tt.size, seed, e.SplitKey, i)
				}
				state[e.SplitKey] = e.Validation
			}
			if n := countValidation(x); n > tt.max || n < min(tt.min, tt.max) {
				t.Errorf("size %v, seed %d: %d held out, want %d to %d", tt.size, seed, n, tt.min, tt.max)
			}
		}
	}
}

func TestSplitDoesNotDependOnGroupOrder(t *testing.T) {
	a := groups(1, 1, 1, 1, 1, 1, 1, 1)
	b := groups(1, 1, 1, 1, 1, 1, 1, 1)
	slices.Reverse(b)
	if err := errors.Join(splitExamples(a, 0.5, 1), splitExamples(b, 0.5, 1)); err != nil {
		t.Fatal(err)
	}

	slices.Reverse(b)
	if !equal(a, b) {
		t.Error("the order of the data changes what is held out")
	}
}

func TestSplitRefuses(t *testing.T) {
	held := groups(2, 2)
	held[0].Validation = true
	for _, tt := range []struct {
		examples []schema.Example
		size     float64
		want     string
	}{
		{groups(4), 0.1, "in one group, a"},
		{groups(2, 2), -1, "val_set_size -1"},
		{groups(2, 2), 4, "with some left to train on"},
		{groups(2, 2), 0.9999, "with some left to train on"},
		{held, 0.1, "test_datasets already provide 1 example;"},
	} {
		if err := splitExamples(tt.examples, tt.size, 1); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%v: err = %v; want %q", tt.size, err, tt.want)
		}
	}
}
