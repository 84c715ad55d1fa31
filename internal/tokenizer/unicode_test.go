package tokenizer

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode"
)

// A new version of Go or of the tokenizers library may bring a new version of Unicode, and so change a text's ids.
func TestEveryCharacterMatchesTheLibraryInPython(t *testing.T) {
	python := os.Getenv("CARILLON_PYTHON")
	if python == "" {
		t.Skip("set CARILLON_PYTHON to a Python with tokenizers")
	}

	// Each character follows a letter, a digit, punctuation and a capital.
	var texts []string
	for r := range rune(unicode.MaxRune + 1) {
		if !unicode.In(r, unicode.Cn, unicode.Co, unicode.Cs) {
			texts = append(texts, strings.ReplaceAll("a_1_!_A_", "_", string(r)))
		}
	}
	input, err := json.Marshal(texts)
	if err != nil {
		t.Fatal(err)
	}

	cmd := exec.CommandContext(t.Context(), python, "testdata/characters.py")
	cmd.Stdin = bytes.NewReader(input)
	cmd.Stderr = t.Output()
	output, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}

	path := filepath.Join(t.TempDir(), "parts.jsonl")
	if err := os.WriteFile(path, output, 0o644); err != nil {
		t.Fatal(err)
	}
	checkComponents(t, path)
}

// The categories are those of BERT's components in the tokenizers library.
func TestBERTUsesUnicode8(t *testing.T) {
	for _, tt := range []struct {
		name string
		is   func(rune) bool
		yes  []rune
		no   []rune
	}{
		{"punctuation", isPunct8, []rune{'!', '、', 0x166D, 0x111C9}, []rune{'a', '$', 0x61D, 0x9FD, 0x1B7D, 0x2E43, 0x11FFF}},
		{
			"nonspacing mark", isNonspacing8, []rune{0x301, 0x5B0, 0x1734, 0x1171E},
			[]rune{'a', 0x903, 0x7FD, 0x898, 0x1885, 0x1886, 0xA9BD, 0x111C9, 0x1E944},
		},
		{"control", isControl8, []rune{1, 0x85, 0xAD, 0x200B, 0xE000, 0x10FFFD}, []rune{'a', ' ', 0x890, 0x8E2, 0x110CD, 0x13430}},
	} {
		for _, r := range tt.yes {
			if !tt.is(r) {
				t.Errorf("%U: not recognized as %s", r, tt.name)
			}
		}
		for _, r := range tt.no {
			if tt.is(r) {
				t.Errorf("%U: wrongly recognized as %s", r, tt.name)
			}
		}
	}
}

// The words are those of the tokenizers library. U+088F and U+323B0 are letters since Unicode 17, and U+1C89 since Unicode 16.
func TestExpressionsUseUnicode16(t *testing.T) {
	const text = "a\u088Fb\U000323B0c\u1C89"
	want := []string{"a", "\u088F", "b", "\U000323B0", "c\u1C89"}

	for _, options := range []string{
		`{"type": "ByteLevel", "add_prefix_space": false}`,
		`{"type": "Whitespace"}`,
		`{"type": "Split", "pattern": {"Regex": "\\p{L}+"}, "behavior": "Isolated"}`,
	} {
		var c component
		if err := json.Unmarshal([]byte(options), &c); err != nil {
			t.Fatal(err)
		}
		steps, _, err := newPreTokenizers(c.withRole("pre_tokenizer"), "BPE")
		if err != nil {
			t.Fatal(err)
		}

		if got := wordsOf(steps, text); !slices.Equal(got, want) {
			t.Errorf("%s: got %+q, want %+q", options, got, want)
		}
	}
}

func TestARangeBesideACategoryMatchesUnassignedCharacters(t *testing.T) {
	var c component
	const options = `{"type": "Split", "pattern": {"Regex": "[\u3040-\u309f]+|\\p{L}+"}, "behavior": "Isolated"}`
	if err := json.Unmarshal([]byte(options), &c); err != nil {
		t.Fatal(err)
	}
	steps, _, err := newPreTokenizers(c.withRole("pre_tokenizer"), "BPE")
	if err != nil {
		t.Fatal(err)
	}

	const text = "\u3040\u3041"
	if got := wordsOf(steps, text); !slices.Equal(got, []string{text}) {
		t.Errorf("got %+q, want one word", got)
	}
}

// Digits, Lowercase and asUnicode16 rely on Go's tables, so newer ones would change token ids.
func TestGoHasUnicode17(t *testing.T) {
	if unicode.Version != "17.0.0" {
		t.Errorf("Go has Unicode %s: adapt unicode.go until TestEveryCharacterMatchesTheLibraryInPython passes", unicode.Version)
	}
}
