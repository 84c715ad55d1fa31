package model

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"carillon/families"
)

func TestClassesOfOtherFamiliesAreRefused(t *testing.T) {
	for class, config := range map[string]string{
		"RobertaForQuestionAnswering": maskedConfigs["bert"],
		"BertForMaskedLM":             maskedConfigs["roberta"],
	} {
		config := regexp.MustCompile(`\["\w+"\]`).ReplaceAllString(config, `["`+class+`"]`)
		modelType, _, err := families.Parse([]byte(config + "}"))
		if want := `architecture "` + class + `" is unknown for ` + modelType + "; expected one of ["; err == nil ||
			!strings.HasPrefix(err.Error(), want) {
			t.Errorf("%v, want %s", err, want)
		}
	}
}

// A directory without a tokenizer_config.json has the special tokens of its family's
// tokenizer, as in transformers.
func TestSpecialTokensFollowFromTheModelType(t *testing.T) {
	vocabulary, err := os.ReadFile("../internal/tokenizer/testdata/qwen2/tokenizer.json")
	if err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct{ config, pad, text string }{
		{`{"model_type": "qwen2"}`, "<|endoftext|>", "a"},
		{`{"model_type": "qwen3"}`, "<|endoftext|>", "a"},
		{`{"model_type": "mistral", "bos_token_id": 2001}`, "", "<|im_start|>a"},
		{`{"model_type": "gemma", "bos_token_id": 2001}`, "", "<|im_start|>a"}, // only its tokenizer is supported
		{`{"model_type": "unknown", "bos_token_id": 2001}`, "", "a"},
	} {
		dir := t.TempDir()
		for name, data := range map[string]string{"tokenizer.json": string(vocabulary), "config.json": tt.config} {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(data), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		tok, err := OpenTokenizer(dir)
		if err != nil {
			t.Fatal(err)
		}
		text := tok.Decode(tok.AddSpecialTokens(tok.Encode("a", nil), nil))
		if pad := tok.SpecialText("pad_token"); pad != tt.pad || text != tt.text {
			t.Errorf("%s: pad_token %q and text %q, want %q and %q", tt.config, pad, text, tt.pad, tt.text)
		}
	}
}

// The pages that list models name each row of Families.
func TestPagesListAllFamilies(t *testing.T) {
	for _, tt := range []struct {
		page, before, after string
		head                string // of the listed families; "": any
	}{
		{"../README.md", "**Supported models:** ", ".\n", ""},
		{"../docs/guides/data.md", "An encoder (", ")", "ForMaskedLM"},
	} {
		text, err := os.ReadFile(tt.page)
		if err != nil {
			t.Fatal(err)
		}
		_, list, _ := strings.Cut(string(text), tt.before)
		list, _, _ = strings.Cut(list, tt.after)
		listed := strings.Split(strings.ToLower(strings.NewReplacer("-", "", " and ", ", ").Replace(list)), ", ")
		slices.Sort(listed)
		var want []string
		for modelType, f := range families.ByModelType {
			if tt.head == "" || f.Heads[0] == tt.head {
				want = append(want, strings.ReplaceAll(modelType, "-", ""))
			}
		}
		slices.Sort(want)
		if !slices.Equal(listed, want) {
			t.Errorf("%s lists %q, and Families has %q", tt.page, listed, want)
		}
	}
}
