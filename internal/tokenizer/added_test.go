package tokenizer

import (
	"encoding/json"
	"slices"
	"testing"
)

// Each row of testdata/added.jsonl has a tokenizer.json with added tokens, texts, and their ids
// from the tokenizers library, version 0.22.2.
func TestAddedTokensMatchTheLibrary(t *testing.T) {
	rows := readLines[struct {
		File  json.RawMessage `json:"file"`
		Texts []string        `json:"texts"`
		IDs   [][]int32       `json:"ids"`
	}](t, "testdata/added.jsonl")

	for _, row := range rows {
		tok, err := Parse(row.File)
		if err != nil {
			t.Errorf("%v: %s", err, row.File)
			continue
		}

		for i, text := range row.Texts {
			if got := tok.Encode(text, nil); !slices.Equal(got, row.IDs[i]) {
				t.Errorf("%q: %v, want %v, with %s", text, got, row.IDs[i], row.File)
			}
		}
	}
}
