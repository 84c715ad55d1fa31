package schema

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"carillon/job"
)

// splitAlone returns the labels of a column's only cell.
func splitAlone(cell any) ([]string, bool) {
	text, _ := cell.(string)
	return SeparatorOf(map[string]int{text: 1}).Labels(cell)
}

func TestSplitLabels(t *testing.T) {
	for want, cells := range map[string][]any{
		"a+b": {
			"a, b", "b|a", "a;b;", " a ,b,a", "['a','b']", `["b", "a"]`, "['a' 'b']", "{'a', 'b'}", "('a', 'b')", "[a, b]", "<a><b>",
			`[np.str_('a'), np.str_("b")]`, []any{"b", " a"},
		},
		"":        {"", " ", "[]", "[ ]", "set()", nil, []any{}},
		"0+3":     {"[0, 3]", "[0 3]", "[np.int64(0), np.int64(3)]", "[0. 3.]", "0,3.0", []any{json.Number("3"), json.Number("0")}},
		"3":       {json.Number("3")},
		"a, b+c":  {"a, b|c", "['a, b', 'c']"},
		"it's+é":  {`["it's", 'é']`, `['it\'s', '\xe9']`},
		"a b":     {"a b", "[a b]", "('a b',)"},
		"(other)": {"(other)"},
		"refused": {"['a', 'b", `[["a"]]`, `{"a": 1}`, []any{nil}},
	} {
		for _, cell := range cells {
			labels, ok := splitAlone(cell)
			got := strings.Join(labels, "+")
			if !ok {
				got = "refused"
			}

			if got != want {
				t.Errorf("%#v: %q, want %q", cell, got, want)
			}
		}
	}
}

// Splitting is idempotent: the list of a cell's labels has the same labels as the cell.
func FuzzSplitLabels(f *testing.F) {
	for _, seed := range []string{"a, b", "['a' \"b\"]", "[1. 0.]", `{'\x41'}`, "("} {
		f.Add(seed)
	}

	f.Fuzz(func(t *testing.T, cell string) {
		labels, _ := splitAlone(cell)
		if again, ok := splitAlone(anyOf(labels)); !ok || !slices.Equal(again, labels) {
			t.Errorf("%q has %q, and these have %q", cell, labels, again)
		}
	})
}

var (
	labelLists   = job.Dataset{Type: TypeMultiLabel}
	labelColumns = job.Dataset{Type: TypeMultiLabel, Output: "b, a"}
	wordTags     = job.Dataset{Type: TypeTokenCls}
)

// lastExample finds the schema of some JSON objects, and parses the last of them with it.
func lastExample(t *testing.T, d job.Dataset, objects ...string) (Example, error) {
	t.Helper()

	rows := rowsFrom(t, objects...)
	s, err := New(d, rows)
	if err != nil {
		return Example{}, err
	}
	return s.Example(rows[len(rows)-1])
}

func TestRecordsWithListsOfLabels(t *testing.T) {
	tests := []struct {
		name    string
		dataset job.Dataset
		rows    []string

		words, labels, absent []string
	}{
		{
			name:    "labels between commas",
			dataset: labelLists,
			rows:    []string{`{"text":"x","labels":"b, a"}`},
			labels:  []string{"a", "b"},
		},
		{
			name:    "multi-hot lists",
			dataset: labelLists,
			rows:    []string{`{"text":"x","labels":[0,1,1]}`, `{"text":"x","labels":"[1.0,0.0,0.0]"}`},
			labels:  []string{"0"},
			absent:  []string{"1", "2"},
		},
		{
			name:    "lists of different lengths are not multi-hot",
			dataset: labelLists,
			rows:    []string{`{"text":"x","labels":[1]}`, `{"text":"x","labels":[0,1]}`},
			labels:  []string{"0", "1"},
		},
		{
			name:    "an absent field means no labels",
			dataset: labelLists,
			rows:    []string{`{"text":"x","labels":"a"}`, `{"text":"x"}`},
		},
		{
			name:    "a bar takes precedence over a comma",
			dataset: labelLists,
			rows:    []string{`{"text":"x","labels":"a|b, c"}`, `{"text":"x","labels":"b, c"}`},
			labels:  []string{"b, c"},
		},
		{
			name:    "a space separates words that also occur alone",
			dataset: labelLists,
			rows:    []string{`{"text":"x","labels":"a"}`, `{"text":"x","labels":"b"}`, `{"text":"x","labels":"b a"}`},
			labels:  []string{"a", "b"},
		},
		{
			name:    "a space inside a label",
			dataset: labelLists,
			rows:    []string{`{"text":"x","labels":"a"}`, `{"text":"x","labels":"b a"}`},
			labels:  []string{"b a"},
		},
		{
			name:    "a blank is 0 if no column has a 0",
			dataset: labelColumns,
			rows:    []string{`{"text":"x","a":"","b":1}`},
			labels:  []string{"b"},
			absent:  []string{"a"},
		},
		{
			name:    "flags as a string and a boolean",
			dataset: labelColumns,
			rows:    []string{`{"text":"x","a":"1","b":false}`},
			labels:  []string{"a"},
			absent:  []string{"b"},
		},
		{
			name:    "tags between commas",
			dataset: wordTags,
			rows:    []string{`{"tokens":"a b","tags":"B-X,O"}`},
			words:   []string{"a", "b"},
			labels:  []string{"B-X", "O"},
		},
		{
			name:    "tags between commas and spaces",
			dataset: wordTags,
			rows:    []string{`{"tokens":"a b","tags":"B-X, O"}`},
			words:   []string{"a", "b"},
			labels:  []string{"B-X", "O"},
		},
		{
			name:    "a comma as a tag",
			dataset: wordTags,
			rows:    []string{`{"tokens":"a ,","tags":"DT ,"}`},
			words:   []string{"a", ","},
			labels:  []string{"DT", ","},
		},
		{
			name:    "numbers as words and tags",
			dataset: wordTags,
			rows:    []string{`{"tokens":["a",1.0],"ner_tags":[0,3]}`},
			words:   []string{"a", "1.0"},
			labels:  []string{"0", "3"},
		},
		{
			name:    "words in a Python list",
			dataset: wordTags,
			rows:    []string{`{"tokens":"['a', \",\"]","tags":"B-X O"}`},
			words:   []string{"a", ","},
			labels:  []string{"B-X", "O"},
		},
		{
			name:    "brackets as words",
			dataset: wordTags,
			rows:    []string{`{"tokens":"[ a ]","tags":"O B-X O"}`},
			words:   []string{"[", "a", "]"},
			labels:  []string{"O", "B-X", "O"},
		},
	}

	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			x, err := lastExample(t, tt.dataset, tt.rows...)
			if err != nil {
				t.Fatal(err)
			}

			if !slices.Equal(x.Words, tt.words) {
				t.Errorf("Words = %q, want %q", x.Words, tt.words)
			}
			if !slices.Equal(x.Labels, tt.labels) {
				t.Errorf("Labels = %q, want %q", x.Labels, tt.labels)
			}
			if !slices.Equal(x.Absent, tt.absent) {
				t.Errorf("Absent = %q, want %q", x.Absent, tt.absent)
			}
		})
	}
}

func TestBadListsOfLabels(t *testing.T) {
	tests := []struct {
		name      string
		dataset   job.Dataset
		row, want string
	}{
		{
			name:    "NA instead of labels",
			dataset: labelLists,
			row:     `{"text":"x","labels":"NA"}`,
			want:    `x.jsonl:1: field "labels" is NA, expected the name or the number of a class`,
		},
		{
			name:    "an object instead of labels",
			dataset: labelLists,
			row:     `{"text":"x","labels":{"a":1}}`,
			want:    `x.jsonl:1: field "labels" is an object, expected a list of labels, or a text such as "a, b"`,
		},
		{
			name:    "an unlabeled record",
			dataset: labelColumns,
			row:     `{"text":"x","a":-1,"b":"-1.0"}`,
			want:    `x.jsonl:1: all labels are -1, expected 0 or 1`,
		},
		{
			name:    "a blank beside a column with a 0",
			dataset: labelColumns,
			row:     `{"text":"x","a":"","b":0}`,
			want:    `x.jsonl:1: field "a" has no value, expected 0 or 1`,
		},
		{
			name:    "a single -1",
			dataset: labelColumns,
			row:     `{"text":"x","a":-1,"b":0}`,
			want:    `x.jsonl:1: field "a": -1; expected true or false, or 1 or 0, because each of several output columns is a label`,
		},
		{
			name:    "an unknown output column",
			dataset: labelColumns,
			row:     `{"text":"x","aa":1,"b":0}`,
			want:    `output: no field "a"; the fields are "aa", "b", "text"`,
		},
		{
			name:    "fewer tags than words",
			dataset: wordTags,
			row:     `{"tokens":["a","b"],"ner_tags":["O"]}`,
			want:    `x.jsonl:1: field "ner_tags" has 1 labels for the 2 words in "tokens"; expected one for each`,
		},
		{
			name:    "a negative tag",
			dataset: wordTags,
			row:     `{"tokens":["a"],"ner_tags":[-100]}`,
			want:    `x.jsonl:1: field "ner_tags": label 1 is -100, expected a name or a number from 0`,
		},
		{
			name:    "null instead of a word",
			dataset: wordTags,
			row:     `{"tokens":[null],"ner_tags":[1]}`,
			want:    `x.jsonl:1: field "tokens": word 1 is null, expected a string`,
		},
		{
			name:    "no words",
			dataset: wordTags,
			row:     `{"tokens":[],"ner_tags":[]}`,
			want:    `x.jsonl:1: field "tokens" is empty, expected a list with an item for each word`,
		},
	}

	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			_, err := lastExample(t, tt.dataset, tt.row)
			if err == nil || err.Error() != tt.want {
				t.Errorf("err = %v, want %s", err, tt.want)
			}
		})
	}
}

func TestSplitWords(t *testing.T) {
	if got, want := strings.Join((Input{Text: " Zoë's $5\u00a0café—北京…ok\n"}).PreTokens(), " "),
		"Zoë ' s $ 5 café — 北 京 … ok"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
}
