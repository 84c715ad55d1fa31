// Package tokenizertest writes small tokenizers for tests.
package tokenizertest

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
)

// Write trains a byte-level BPE tokenizer like GPT-2's on text, and writes its files into dir. size is the vocabulary
// size. The vocabulary consists of the 256 bytes, the merges of the most frequent pairs (Sennrich et al., 2016,
// https://arxiv.org/abs/1508.07909), and the special tokens. The first special token is the EOS token.
func Write(dir, text string, size int, special ...string) error {
	names, words := alphabet(text)
	merges := [][2]string{}
	for len(names)+len(special) < size {
		best, ok := mostFrequentPair(words)
		if !ok {
			return fmt.Errorf("the text has pairs for only %d tokens, not %d", len(names)+len(special), size)
		}
		merges = append(merges, [2]string{names[best[0]], names[best[1]]})
		words = merge(words, best, len(names))
		names = append(names, names[best[0]]+names[best[1]])
	}

	config := map[string]any{"tokenizer_class": "PreTrainedTokenizerFast"}
	if len(special) > 0 {
		config["eos_token"] = special[0]
	}

	return errors.Join(
		os.MkdirAll(dir, 0o755),
		writeJSON(dir, "tokenizer.json", file(names, merges, special)),
		writeJSON(dir, "tokenizer_config.json", config),
	)
}

// wordPattern matches a run of letters, digits, symbols or spaces. It is a simplified form of GPT-2's expression.
var wordPattern = regexp.MustCompile(` ?\pL+| ?\pN+| ?[^\s\pL\pN]+|\s+`)

// alphabet returns the 256 single-byte tokens as GPT-2 spells them (a space is "Ġ"). It also splits text into
// words, and returns each word as a list of indexes into names.
func alphabet(text string) (names []string, words [][]int) {
	printable := func(b int) bool { return (b > 32 && b < 127) || (b > 160 && b != 173) }

	// Printable bytes come first, and stand for themselves.
	var ids [256]int
	for b := range 256 {
		if printable(b) {
			ids[b] = len(names)
			names = append(names, string(rune(b)))
		}
	}

	// The other bytes are written as U+0100 and up.
	next := rune(256)
	for b := range 256 {
		if !printable(b) {
			ids[b] = len(names)
			names = append(names, string(next))
			next++
		}
	}

	for _, match := range wordPattern.FindAllString(text, -1) {
		var word []int
		for _, b := range []byte(match) {
			word = append(word, ids[b])
		}
		words = append(words, word)
	}
	return names, words
}

func mostFrequentPair(words [][]int) ([2]int, bool) {
	counts := map[[2]int]int{}
	for _, w := range words {
		for i := 1; i < len(w); i++ {
			counts[[2]int(w[i-1:])]++
		}
	}
	if len(counts) == 0 {
		return [2]int{}, false
	}

	pairs := slices.SortedFunc(maps.Keys(counts), func(a, b [2]int) int {
		return cmp.Or(counts[b]-counts[a], slices.Compare(a[:], b[:]))
	})
	return pairs[0], true
}

func merge(words [][]int, pair [2]int, id int) [][]int {
	for k := range words {
		for i := 1; i < len(words[k]); i++ {
			if [2]int(words[k][i-1:]) == pair {
				words[k] = slices.Replace(words[k], i-1, i+1, id)
			}
		}
	}
	return words
}

func file(names []string, merges [][2]string, special []string) map[string]any {
	vocab := map[string]int{}
	for id, name := range names {
		vocab[name] = id
	}

	added := []any{}
	for i, text := range special {
		added = append(added, map[string]any{
			"id":          len(names) + i,
			"content":     text,
			"special":     true,
			"normalized":  false,
			"single_word": false,
			"lstrip":      false,
			"rstrip":      false,
		})
	}

	bytes := map[string]any{"type": "ByteLevel", "add_prefix_space": false, "trim_offsets": true, "use_regex": true}
	return map[string]any{
		"version":       "1.0",
		"added_tokens":  added,
		"pre_tokenizer": bytes,
		"decoder":       bytes,
		"model":         map[string]any{"type": "BPE", "vocab": vocab, "merges": merges},
	}
}

func writeJSON(dir, name string, value any) error {
	text, err := json.Marshal(value)
	return errors.Join(err, os.WriteFile(filepath.Join(dir, name), text, 0o644))
}
