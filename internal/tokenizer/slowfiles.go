package tokenizer

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"carillon/internal/bounded"
)

// Older directories have no tokenizer.json, but the files of transformers' slow tokenizers: BERT's vocab.txt, or
// the vocab.json and merges.txt of GPT-2 and RoBERTa.
const (
	bertVocab = "vocab.txt"
	bpeVocab  = "vocab.json"
	bpeMerges = "merges.txt"
)

// slowClasses lists, for each vocabulary file, the tokenizer classes that are supported. Other classes, such as
// BertJapaneseTokenizer and CLIPTokenizer, use the same file names with a different meaning.
var slowClasses = map[string][]string{
	bertVocab: {"", "BertTokenizer", "DistilBertTokenizer", "ElectraTokenizer", "MobileBertTokenizer"},
	bpeVocab:  {"", "GPT2Tokenizer", "RobertaTokenizer"},
}

func checkSlowClass(dir, file, class string) error {
	if slices.Contains(slowClasses[file], strings.TrimSuffix(class, "Fast")) {
		return nil
	}
	return fmt.Errorf("%s has %s, but no tokenizer.json, which class %s needs: in Python, "+
		"AutoTokenizer.from_pretrained(DIR).save_pretrained(DIR) writes it", dir, file, class)
}

// hasSlowFiles reports whether a directory has the files of a slow tokenizer.
func hasSlowFiles(dir string) bool {
	for _, name := range []string{bertVocab, bpeMerges} {
		if _, err := os.Stat(filepath.Join(dir, name)); err == nil {
			return true
		}
	}
	return false
}

// slowFile returns the tokenizer.json that transformers builds from slow tokenizers' files.
func slowFile(dir, class string) (data []byte, err error) {
	text, err := bounded.ReadFile(filepath.Join(dir, bertVocab), maxFile)
	if errors.Is(err, fs.ErrNotExist) {
		return slowBPE(dir, class)
	}
	if err != nil {
		return nil, err
	}
	if err := checkSlowClass(dir, bertVocab, class); err != nil {
		return nil, err
	}

	vocab := map[string]int{}
	for id, line := range strings.Split(strings.TrimSuffix(string(text), "\n"), "\n") {
		vocab[strings.TrimSuffix(line, "\r")] = id
	}
	for _, token := range []string{"[UNK]", "[CLS]", "[SEP]"} {
		if _, ok := vocab[token]; !ok {
			return nil, fmt.Errorf("%s has no token %s", filepath.Join(dir, bertVocab), token)
		}
	}

	return json.Marshal(map[string]any{
		"version":      "1.0",
		"added_tokens": specialEntries(vocab, "[PAD]", "[UNK]", "[CLS]", "[SEP]", "[MASK]"),
		"normalizer": map[string]any{
			"type": "BertNormalizer", "clean_text": true, "handle_chinese_chars": true, "strip_accents": nil, "lowercase": true,
		},
		"pre_tokenizer": map[string]any{"type": "BertPreTokenizer"},
		"post_processor": map[string]any{
			"type": "BertProcessing", "sep": []any{"[SEP]", vocab["[SEP]"]}, "cls": []any{"[CLS]", vocab["[CLS]"]},
		},
		"decoder": map[string]any{"type": "WordPiece", "prefix": "##", "cleanup": true},
		"model": map[string]any{
			"type": "WordPiece", "unk_token": "[UNK]", "continuing_subword_prefix": "##", "max_input_chars_per_word": 100, "vocab": vocab,
		},
	})
}

// specialEntries returns the added_tokens entries that declare tokens as special. It skips tokens outside vocab.
func specialEntries(vocab map[string]int, tokens ...string) []map[string]any {
	all := []map[string]any{}
	for _, token := range tokens {
		if id, ok := vocab[token]; ok {
			all = append(all, map[string]any{
				"id":          id,
				"content":     token,
				"special":     true,
				"single_word": false,
				"lstrip":      token == "<mask>",
				"rstrip":      false,
				"normalized":  false,
			})
		}
	}
	return all
}

// slowBPE builds a tokenizer.json from vocab.json and merges.txt.
func slowBPE(dir, class string) (data []byte, err error) {
	text, err := bounded.ReadFile(filepath.Join(dir, bpeMerges), maxFile)
	if err != nil {
		return nil, err
	}
	if err := checkSlowClass(dir, bpeVocab, class); err != nil {
		return nil, err
	}

	vocab := map[string]int{}
	if err := bounded.ReadOptionalConfig(filepath.Join(dir, bpeVocab), &vocab); err != nil {
		return nil, err
	}

	merges := []string{}
	for line := range strings.SplitSeq(string(text), "\n") {
		line = strings.TrimSuffix(line, "\r")
		if line != "" && !strings.HasPrefix(line, "#version") {
			merges = append(merges, line)
		}
	}

	level := map[string]any{"type": byteLevel, "add_prefix_space": false, "trim_offsets": true, "use_regex": true}
	post := level
	special := specialEntries(vocab, "<|endoftext|>")

	cls, hasCLS := vocab["<s>"]
	sep, hasSEP := vocab["</s>"]
	if hasCLS && hasSEP && strings.HasPrefix(class, "Roberta") {
		special = specialEntries(vocab, "<s>", "<pad>", "</s>", "<unk>", "<mask>")
		post = map[string]any{
			"type":             "RobertaProcessing",
			"sep":              []any{"</s>", sep},
			"cls":              []any{"<s>", cls},
			"trim_offsets":     true,
			"add_prefix_space": false,
		}
	}

	return json.Marshal(map[string]any{
		"version":        "1.0",
		"added_tokens":   special,
		"pre_tokenizer":  level,
		"post_processor": post,
		"decoder":        level,
		"model": map[string]any{
			"type":                      "BPE",
			"vocab":                     vocab,
			"merges":                    merges,
			"continuing_subword_prefix": "",
			"end_of_word_suffix":        "",
		},
	})
}
