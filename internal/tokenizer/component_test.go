package tokenizer

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
)

// recorder is a model that returns no ids and records the words that it gets.
type recorder struct{ words []string }

func (r *recorder) encode(_ string, dst []int32) []int32 { return dst }

func (r *recorder) firstChunk(word string) int {
	r.words = append(r.words, word)
	return len(word)
}

// recorderCaches saves wordsOf a new cache for each of a million texts. A recorder's words never have ids, so any cache fits.
var recorderCaches = sync.Pool{New: func() any { return newWordCache() }}

// wordsOf returns the words of a text after the given steps.
func wordsOf(steps []preTokenizer, text string) []string {
	r := &recorder{words: []string{}}
	t := &Tokenizer{preTokenizers: steps, model: r, chunker: r, keepInvalidUTF8: true}

	cache := recorderCaches.Get().(*wordCache)
	defer recorderCaches.Put(cache)

	t.words.giveBack(cache)
	t.Encode(text, nil)
	return r.words
}

// The first row of testdata/parts.jsonl has texts. Each other row has a normalizer or a
// pre-tokenizer, and for each text the normalized text or the words from the tokenizers
// library, version 0.22.2.
func TestComponentsMatchTheLibrary(t *testing.T) { checkComponents(t, "testdata/parts.jsonl") }

// checkComponents compares the components with a file in the format of testdata/parts.jsonl.
func checkComponents(t *testing.T, path string) {
	const maxReported = 5 // texts for each component

	rows := readLines[struct {
		Texts        []string   `json:"texts"`
		Normalizer   *component `json:"normalizer"`
		PreTokenizer *component `json:"pre_tokenizer"`
		Want         [][]string `json:"want"`
	}](t, path)

	for _, row := range rows[1:] {
		normalizers, err := newNormalizers(row.Normalizer.withRole("normalizer"))
		if err != nil {
			t.Error(err)
			continue
		}
		steps, bytes, err := newPreTokenizers(row.PreTokenizer.withRole("pre_tokenizer"), "BPE")
		if err != nil {
			t.Error(err)
			continue
		}

		var wrong []string
		for i, text := range rows[0].Texts {
			var got []string
			if row.Normalizer != nil {
				got = []string{text}
				for _, n := range normalizers {
					got[0] = n(got[0], front)
				}
			} else {
				got = wordsOf(steps, text)
			}
			for i := range got {
				if bytes {
					got[i] = toAlphabet(got[i])
				}
			}

			if !slices.Equal(got, row.Want[i]) {
				wrong = append(wrong, fmt.Sprintf("%+q: %+q, want %+q", text, got, row.Want[i]))
			}
		}

		if len(wrong) > 0 {
			t.Errorf("%s%s: %d texts differ:\n%s", optionsOf(row.Normalizer), optionsOf(row.PreTokenizer), len(wrong),
				strings.Join(wrong[:min(len(wrong), maxReported)], "\n"))
		}
	}
}

func optionsOf(p *component) string {
	if p == nil {
		return ""
	}
	return strings.TrimSpace(string(p.options))
}
