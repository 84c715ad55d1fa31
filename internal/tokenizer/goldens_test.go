package tokenizer

import (
	"bufio"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// fixtureNames are the tokenizers with golden values from the reference implementation. All have
// small vocabularies of our own; testdata/small.py makes some. make e2e SUITE=interop tests published ones.
var fixtureNames = []string{
	"small-gpt2", "llama3", "qwen2", "bert-uncased", "bert-cased", "t5", "t5-nonlegacy", "small-llama2", "small-llama2-nonlegacy",
}

func fixtureDir(name string) string { return filepath.Join("testdata", name) }

// golden holds the reference's results for a text. Decoded is the text of IDsSpecial.
type golden struct {
	Text        string   `json:"text"`
	IDs         []int32  `json:"ids"`
	IDsSpecial  []int32  `json:"ids_special"`
	Tokens      []string `json:"tokens"`
	Decoded     string   `json:"decoded"`
	DecodedSkip string   `json:"decoded_skip"`
}

// eachFixture runs a test for each fixture.
func eachFixture(t *testing.T, test func(t *testing.T, tok *Tokenizer, rows []golden)) {
	for _, name := range fixtureNames {
		t.Run(name, func(t *testing.T) {
			dir := fixtureDir(name)
			tok, err := openOnce(dir)
			if err != nil {
				t.Fatal(err)
			}
			test(t, tok, readLines[golden](t, filepath.Join(dir, "goldens.jsonl")))
		})
	}
}

// opened caches the fixtures, because opening them takes most of the tests' time.
var opened = map[string]*Tokenizer{}

func openOnce(dir string) (tok *Tokenizer, err error) {
	if tok = opened[dir]; tok == nil {
		tok, err = Open(dir, "")
		opened[dir] = tok
	}
	return tok, err
}

// readLines reads a file with one JSON value per line.
func readLines[T any](t testing.TB, path string) (all []T) {
	t.Helper()
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()

	lines := bufio.NewScanner(f)
	lines.Buffer(nil, 1<<26)
	for lines.Scan() {
		var row T
		if err := json.Unmarshal(lines.Bytes(), &row); err != nil {
			t.Fatalf("%s: %v", path, err)
		}
		all = append(all, row)
	}

	if err := lines.Err(); err != nil {
		t.Fatal(err)
	}
	return all
}

func TestGoldens(t *testing.T) {
	eachFixture(t, func(t *testing.T, tok *Tokenizer, rows []golden) {
		for _, g := range rows {
			ids := tok.Encode(g.Text, nil)
			if !slices.Equal(ids, g.IDs) {
				t.Errorf("%q: ids %v, want %v", g.Text, ids, g.IDs)
			}
			checkTokens(t, tok, g)

			special := tok.AddSpecialTokens(ids, nil)
			if !slices.Equal(special, g.IDsSpecial) {
				t.Errorf("%q: with special tokens %v, want %v", g.Text, special, g.IDsSpecial)
			}

			if got := tok.Decode(g.IDsSpecial); got != g.Decoded {
				t.Errorf("%q: decoded %q, want %q", g.Text, got, g.Decoded)
			}
			if got := tok.DecodeText(g.IDsSpecial); got != g.DecodedSkip {
				t.Errorf("%q: decoded without special tokens %q, want %q", g.Text, got, g.DecodedSkip)
			}
		}
	})
}

// checkTokens compares the names of a golden's ids. For the unknown token of a Unigram model,
// the reference shows the text instead of the name.
func checkTokens(t *testing.T, tok *Tokenizer, g golden) {
	t.Helper()
	unknown := int32(none)
	if m, ok := tok.model.(*unigram); ok {
		unknown = m.unknown
	}

	for i, id := range g.IDs {
		_, known := tok.ID(g.Tokens[i])
		if name := tok.Token(id); name != g.Tokens[i] && (id != unknown || known) {
			t.Errorf("%q: token %d is %q, want %q", g.Text, id, name, g.Tokens[i])
		}
	}
}

// Package data truncates pairs, so its tests read the rows with a strategy.
func TestPairGoldens(t *testing.T) {
	for _, name := range []string{"bert-uncased", "bert-cased", "llama3", "t5"} {
		tok, err := openOnce(fixtureDir(name))
		if err != nil {
			t.Fatal(err)
		}

		rows := readLines[struct {
			A, B, Strategy string
			IDs            []int32
		}](t, filepath.Join(fixtureDir(name), "pairs.jsonl"))
		for _, g := range rows {
			ids := tok.AddSpecialTokensToPair(tok.Encode(g.A, nil), tok.Encode(g.B, nil))
			if g.Strategy == "" && !slices.Equal(ids, g.IDs) {
				t.Errorf("%s: %q and %q: %v, want %v", name, g.A, g.B, ids, g.IDs)
			}
		}
	}
}
