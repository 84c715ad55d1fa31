package data

import (
	"fmt"
	"strings"
	"testing"
)

func TestTokenizedRecordsAreTakenAsTheyAre(t *testing.T) {
	tok := byteTokenizer(t, end)

	for records, want := range map[string]string{
		`{"input_ids": [1, 2, 3]}`:                                                            "[1 2 3] []",
		`{"input_ids": [1, 2, 3], "labels": [-100, -100, 3]}`:                                 "[1 2 3] [-100 -100 3]",
		`{"input_ids": [1, 2, 3], "text": "the source"}`:                                      "[1 2 3] []",
		`{"input_ids": [0, 1, 2, 0], "attention_mask": [0, 1, 1, 0], "labels": [0, 1, 2, 0]}`: "[1 2] [1 2]",
		`{"input_ids": [1, 2, 0], "attention_mask": [true, true, false]}`:                     "[1 2] []",

		`{"input_ids": [1, 9999]}`:                              "x.jsonl:1: token id 9999 is outside the vocabulary: expected 0 to 256",
		`{"input_ids": [1, 2], "labels": [1, 9999]}`:            `x.jsonl:1: field "labels" has 9999 at index 1`,
		`{"input_ids": [1, -100]}`:                              `x.jsonl:1: field "input_ids" has -100 at index 1: expected a token id`,
		`{"input_ids": [1, "two"]}`:                             `field "input_ids" has "two" at index 1`,
		`{"input_ids": [1, 2], "labels": [2]}`:                  `field "labels" has 1 values: expected 2`,
		`{"input_ids": [1, 2], "labels": [1, -100]}`:            "x.jsonl:1: no token to train on",
		`{"input_ids": [1, 2, 3], "attention_mask": [1, 0, 1]}`: "expected 0 only for padding at the start or the end",
	} {
		r := recipeFor(t, "x.jsonl", records)
		c, spec, err := planned(t, r, Model{Tokenizer: tok, ContextLength: 512}, false)

		got := fmt.Sprint(err)
		if err == nil {
			rows, _, err := rowsOf(t, c, spec, tok, 0)
			if err != nil {
				t.Fatal(err)
			}
			got = fmt.Sprint(rows[0].Tokens, rows[0].Labels)
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: %s; want %s", records, got, want)
		}
	}
}
