package schema

import (
	"encoding/json"
	"fmt"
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
			if got := map[bool]string{true: strings.Join(labels, "+"), false: "refused"}[ok]; got != want {
				t.Errorf("%#v: %q, want %q", cell, got, want)
			}
		}
	}
}

// A list of the labels of a cell has the same labels.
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

func TestRecordsWithListsOfLabels(t *testing.T) {
	sets := job.Dataset{Type: TypeMultiLabel}
	columns := job.Dataset{Type: TypeMultiLabel, Output: "b, a"}
	words := job.Dataset{Type: TypeTokenCls}
	for _, tt := range []struct {
		d    job.Dataset
		rows string // the last one is read
		want string // words, labels and absent labels, or a part of the error
	}{
		{sets, `{"text":"x","labels":"b, a"}`, `[] ["a" "b"] []`},
		{sets, `{"text":"x","labels":[0,1,1]} {"text":"x","labels":"[1.0,0.0,0.0]"}`, `[] ["0"] ["1" "2"]`},
		{sets, `{"text":"x","labels":[1]} {"text":"x","labels":[0,1]}`, `[] ["0" "1"] []`},
		{sets, `{"text":"x","labels":"a"} {"text":"x"}`, `[] [] []`},
		{sets, `{"text":"x","labels":"NA"}`, `field "labels" is NA`},
		{sets, `{"text":"x","labels":"a|b, c"} {"text":"x","labels":"b, c"}`, `[] ["b, c"] []`},
		{sets, `{"text":"x","labels":"a"} {"text":"x","labels":"b"} {"text":"x","labels":"b a"}`, `[] ["a" "b"] []`},
		{sets, `{"text":"x","labels":"a"} {"text":"x","labels":"b a"}`, `[] ["b a"] []`},
		{columns, `{"text":"x","a":"","b":1}`, `[] ["b"] ["a"]`},
		{columns, `{"text":"x","a":-1,"b":"-1.0"}`, `all labels are -1`},
		{words, `{"tokens":"a b","tags":"B-X,O"}`, `["a" "b"] ["B-X" "O"] []`},
		{words, `{"tokens":"a b","tags":"B-X, O"}`, `["a" "b"] ["B-X" "O"] []`},
		{words, `{"tokens":"a ,","tags":"DT ,"}`, `["a" ","] ["DT" ","] []`},
		{columns, `{"text":"x","a":"","b":0}`, `field "a" has no value`},
		{sets, `{"text":"x","labels":{"a":1}}`, `field "labels" is an object, expected a list of labels`},
		{columns, `{"text":"x","a":"1","b":false}`, `[] ["a"] ["b"]`},
		{columns, `{"text":"x","a":-1,"b":0}`, `x.jsonl:1: field "a": -1; expected true or false, or 1 or 0`},
		{columns, `{"text":"x","aa":1,"b":0}`, `output: no field "a"`},
		{words, `{"tokens":["a",1.0],"ner_tags":[0,3]}`, `["a" "1.0"] ["0" "3"] []`},
		{words, `{"tokens":"['a', \",\"]","tags":"B-X O"}`, `["a" ","] ["B-X" "O"] []`},
		{words, `{"tokens":"[ a ]","tags":"O B-X O"}`, `["[" "a" "]"] ["O" "B-X" "O"] []`},
		{words, `{"tokens":["a","b"],"ner_tags":["O"]}`, `x.jsonl:1: field "ner_tags" has 1 labels for the 2 words in "tokens"`},
		{words, `{"tokens":["a"],"ner_tags":[-100]}`, `label 1 is -100, expected a name or a number from 0`},
		{words, `{"tokens":[null],"ner_tags":[1]}`, `word 1 is null`},
		{words, `{"tokens":[],"ner_tags":[]}`, `field "tokens" is empty`},
	} {
		rows := rowsFrom(t, strings.Split(strings.ReplaceAll(tt.rows, "} {", "}\n{"), "\n")...)
		var x Example
		s, err := New(tt.d, rows)
		if err == nil {
			x, err = s.Example(rows[len(rows)-1])
		}
		if got := fmt.Sprintf("%q %q %q %v", x.Words, x.Labels, x.Absent, err); !strings.Contains(got, tt.want) {
			t.Errorf("%s: %s, want %s", tt.rows, got, tt.want)
		}
	}
}

func TestSplitWords(t *testing.T) {
	if got, want := strings.Join(SplitWords(" Zoë's $5\u00a0café—北京…ok\n"), " "), "Zoë ' s $ 5 café — 北 京 … ok"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
}
