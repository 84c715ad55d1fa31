package data

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"carillon/data/schema"
	"carillon/internal/tokenizer"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/shard"
)

// fixture opens a tokenizer of package tokenizer's test data.
func fixture(t *testing.T, name string) *tokenizer.Tokenizer {
	t.Helper()
	tok, err := tokenizer.Open(filepath.Join("../internal/tokenizer/testdata", name), "")
	if err != nil {
		t.Fatal(err)
	}
	return tok
}

// showTokens writes a row's tokens as in the tokenizer's file, with those without a loss
// in parentheses.
func showTokens(tok *tokenizer.Tokenizer, x shard.Example) string {
	var out []string
	for i, id := range x.Tokens {
		piece := tok.Token(id)
		if len(x.Labels) == len(x.Tokens) && x.Labels[i] == shard.Ignore {
			piece = "(" + piece + ")"
		}
		if slices.Contains(x.Starts, int32(i)) {
			piece = "| " + piece
		}
		out = append(out, piece)
	}
	return strings.Join(out, " ")
}

// Real tokenizers give the right special tokens, and the right boundary between prompt and completion.
func TestRowsOfRealTokenizers(t *testing.T) {
	class := func(a, b string) schema.Example {
		return schema.Example{Type: schema.TypeClassification, Text: a, Text2: b, Label: "x"}
	}
	for _, tt := range []struct {
		tokenizer string
		examples  []schema.Example
		want      string
	}{
		{"llama3", []schema.Example{completion("The", " day")}, "(<|begin_of_text|>)"},
		{"llama3", []schema.Example{text("The"), text("day")}, "<|begin_of_text|>"},
		{"small-llama2", []schema.Example{completion("The node", "is a job")}, "(<s>) (▁The) (▁node) is ▁a ▁job </s>"},
		{"small-llama2", []schema.Example{completion("", "It is")}, "(<s>) ▁It ▁is </s>"},
		{"small-llama2", []schema.Example{continued(text("The node")), text(" is")}, "<s> ▁The ▁node ▁is </s>"},
		{"small-gpt2", []schema.Example{completion("The node", " is a job")}, "(The) (Ġnode) Ġis Ġa Ġjob <|endoftext|>"},
		{
			"bert-uncased", []schema.Example{class("the", "of"), class("the", ""), asValidation(class("a", "b"))},
			"[CLS] the [SEP] | of [SEP]",
		},
	} {
		tok := fixture(t, tt.tokenizer)
		r := corpusOf(append(tt.examples, otherClass(tt.examples)...)...)
		spec, err := resolve(r, job.Spec{SequenceLen: 16}, false)
		if err != nil {
			t.Fatal(err)
		}

		out, _, err := rowsOf(t, r, spec, tok, 0)
		if err != nil {
			t.Fatal(err)
		}
		if got := showTokens(tok, out[0]); !strings.HasPrefix(got, tt.want) {
			t.Errorf("%s: %s, want %s", tt.tokenizer, got, tt.want)
		}
	}
}

// otherClass returns an example of a second class, if the examples have classes.
func otherClass(examples []schema.Example) []schema.Example {
	if examples[0].Label == "" {
		return nil
	}
	return []schema.Example{{Type: schema.TypeClassification, Text: "other", Label: "y"}}
}

// Pairs are truncated as by Hugging Face's tokenizers with longest_first.
func TestPairsAreTruncatedLikeHuggingFace(t *testing.T) {
	for _, name := range []string{"bert-uncased", "bert-cased"} {
		tok := fixture(t, name)
		goldens, err := os.ReadFile(filepath.Join("../internal/tokenizer/testdata", name, "pairs.jsonl"))
		if err != nil {
			t.Fatal(err)
		}
		for line := range bytes.Lines(goldens) {
			var g struct {
				A, B, Strategy string
				MaxLength      int `json:"max_length"`
				IDs            []int32
				TypeIDs        []int32 `json:"type_ids"`
			}
			if err := json.Unmarshal(line, &g); err != nil {
				t.Fatal(err)
			}
			if g.Strategy != "longest_first" || g.A == "" || g.B == "" {
				continue
			}

			out, _, err := tokenize(t, tok, job.Spec{Tokenization: job.Tokenization{SequenceLen: g.MaxLength}}, schema.Example{
				Type: schema.TypeRegression, Text: g.A, Text2: g.B,
			})
			if err != nil {
				t.Fatal(err)
			}
			if !slices.Equal(out[0].Tokens, g.IDs) || int(out[0].Starts[0]) != slices.Index(g.TypeIDs, 1) {
				t.Errorf("%q and %q: %v from %v, want %v of types %v", g.A, g.B, out[0].Tokens, out[0].Starts, g.IDs, g.TypeIDs)
			}
		}
	}
}

// The lengths are those of Hugging Face's tokenizers, version 0.22.2.
func TestLongestFirst(t *testing.T) {
	for _, tt := range [][5]int{
		{3, 10, 11, 3, 8}, {10, 3, 11, 8, 3}, {9, 7, 11, 6, 5}, {7, 9, 11, 5, 6}, {7, 7, 11, 5, 6}, {6, 5, 11, 6, 5}, {20, 1, 4, 3, 1},
	} {
		if a, b := longestFirst(tt[0], tt[1], tt[2]); a != tt[3] || b != tt[4] {
			t.Errorf("longestFirst(%d, %d, %d) = %d, %d; want %d, %d", tt[0], tt[1], tt[2], a, b, tt[3], tt[4])
		}
	}
}

// T5's sources and targets end with </s>, truncated or not.
func TestSourcesAndTargetsOfT5(t *testing.T) {
	tok := fixture(t, "t5")
	spec := job.Spec{
		Tokenization: job.Tokenization{SequenceLen: 4, ExcessLengthStrategy: "truncate"},
		Objective:    job.Objective{TaskType: tasks.Seq2SeqLM},
	}
	out, _, err := tokenize(t, tok, spec, schema.Example{Type: schema.TypeSeq2Seq, Prompt: "the house is old and wide", Completion: "the"})
	if err != nil {
		t.Fatal(err)
	}

	eos, _ := tok.EOS()
	source := out[0].Tokens
	target := out[0].Labels
	if len(source) != 4 || source[3] != eos || target[len(target)-1] != eos || slices.Index(target, eos) != len(target)-1 {
		t.Errorf("source %v, target %v; want both to end in %d", source, target, eos)
	}
}
