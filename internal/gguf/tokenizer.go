package gguf

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"

	"carillon/internal/durable"
)

// The types of tokens.
const (
	normalToken  = 1
	unknownToken = 2
	controlToken = 3 // special
	userToken    = 4 // added, but not special
	unusedToken  = 5
	byteToken    = 6 // such as <0x0A>
)

// Splits of byte-level tokenizers, as Python's expressions.
const (
	llama3Split = `(?i:'s|'t|'re|'ve|'m|'ll|'d)|[^\r\n\p{L}\p{N}]?\p{L}+|\p{N}{1,3}| ?[^\s\p{L}\p{N}]+[\r\n]*|\s*[\r\n]+|\s+(?!\S)|\s+`
	qwen2Split  = `(?i:'s|'t|'re|'ve|'m|'ll|'d)|[^\r\n\p{L}\p{N}]?\p{L}+|\p{N}| ?[^\s\p{L}\p{N}]+[\r\n]*|\s*[\r\n]+|\s+(?!\S)|\s+`
)

type object = map[string]any

// byteLevel is the pre-tokenizer that converts to GPT-2's alphabet, after its own split or none.
func byteLevel(split bool) object {
	return object{"type": "ByteLevel", "add_prefix_space": false, "trim_offsets": true, "use_regex": split}
}

func sequence(parts ...object) object { return object{"type": "Sequence", "pretokenizers": parts} }

func splitBy(expression string) object {
	return sequence(object{"type": "Split", "pattern": object{"Regex": expression}, "behavior": "Isolated", "invert": false}, byteLevel(false))
}

// preTokenizers are the values of tokenizer.ggml.pre, and what they mean in a tokenizer.json.
var preTokenizers = map[string]object{
	"gpt-2": byteLevel(true), "default": byteLevel(true),
	"llama-bpe": splitBy(llama3Split), "llama3": splitBy(llama3Split), "llama-v3": splitBy(llama3Split), "smaug-bpe": splitBy(llama3Split),
	"qwen2": splitBy(qwen2Split), "deepseek-r1-qwen": splitBy(qwen2Split),
	"smollm": sequence(object{"type": "Digits", "individual_digits": true}, byteLevel(true)),
}

func writeJSON(dir, name string, value any) error {
	text, err := json.MarshalIndent(value, "", "  ")
	if err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(dir, name), append(text, '\n'), 0o644)
}

// writeTokenizer writes the tokenizer's files, with the chat template.
func (s source) writeTokenizer(dir string) error {
	tokens, _ := s.values["tokenizer.ggml.tokens"].([]string)
	types, _ := s.values["tokenizer.ggml.token_type"].([]float64)
	if len(tokens) == 0 || len(types) != 0 && len(types) != len(tokens) {
		return fmt.Errorf("it has %d tokens with %d types", len(tokens), len(types))
	}
	if id := slices.IndexFunc(types, func(t float64) bool { return !isWhole(t, 0, byteToken) }); id >= 0 {
		return fmt.Errorf("tokenizer.ggml.token_type is %v for token %d; expected a whole number from 0 to %d", types[id], id, byteToken)
	}
	config := object{"clean_up_tokenization_spaces": false}
	for role, key := range map[string]string{"bos_token": "bos", "eos_token": "eos", "unk_token": "unknown", "pad_token": "padding"} {
		if id, ok := s.number("tokenizer.ggml." + key + "_token_id"); ok && isWhole(id, 0, len(tokens)-1) {
			config[role] = tokens[int(id)]
		}
	}
	for _, key := range []string{"add_bos_token", "add_eos_token"} {
		if on, ok := s.values["tokenizer.ggml."+key].(bool); ok {
			config[key] = on
		}
	}
	if pre := s.text("tokenizer.ggml.pre"); config["add_bos_token"] == nil && slices.Contains([]string{"llama-bpe", "llama3", "llama-v3"}, pre) {
		config["add_bos_token"] = true // llama.cpp's default for these
	}
	if err := s.writeTemplates(dir, config); err != nil {
		return err
	}
	var err error
	switch kind := s.text("tokenizer.ggml.model"); kind {
	case "gpt2":
		config["tokenizer_class"] = "PreTrainedTokenizerFast"
		err = s.writeByteLevel(dir, tokens, types, config)
	case "llama":
		config["tokenizer_class"], config["legacy"] = "LlamaTokenizer", true
		if s.values["tokenizer.ggml.add_space_prefix"] == false {
			config["add_prefix_space"] = false
		}
		err = s.writeSentencePiece(dir, tokens, types)
	default:
		err = fmt.Errorf("its tokenizer is of type %q; expected gpt2 or llama", kind)
	}
	return errors.Join(err, writeJSON(dir, "tokenizer_config.json", config))
}

// writeByteLevel writes the tokenizer.json of a byte-level BPE.
func (s source) writeByteLevel(dir string, tokens []string, types []float64, config object) error {
	pre := s.text("tokenizer.ggml.pre")
	split, ok := preTokenizers[pre]
	if !ok {
		return fmt.Errorf("tokenizer.ggml.pre %q is not supported; expected gpt-2, llama-bpe, qwen2 or smollm", pre)
	}
	vocab, added := object{}, []object{}
	for id, token := range tokens {
		if types != nil && (types[id] == controlToken || types[id] == userToken) {
			added = append(added, object{"id": id, "content": token, "special": types[id] == controlToken, "single_word": false, "lstrip": false, "rstrip": false, "normalized": false})
		} else if types == nil || types[id] != unusedToken {
			vocab[token] = id
		}
	}
	merges := [][]string{}
	all, _ := s.values["tokenizer.ggml.merges"].([]string)
	for _, merge := range all {
		merges = append(merges, strings.SplitN(merge, " ", 2))
	}
	file := object{
		"version": "1.0", "truncation": nil, "padding": nil, "added_tokens": added, "normalizer": nil, "pre_tokenizer": split, "post_processor": nil, "decoder": byteLevel(true),
		"model": object{"type": "BPE", "dropout": nil, "unk_token": nil, "continuing_subword_prefix": nil, "end_of_word_suffix": nil, "fuse_unk": false, "byte_fallback": false, "ignore_merges": pre == "llama-bpe", "vocab": vocab, "merges": merges},
	}
	if strings.HasPrefix(pre, "qwen2") {
		file["normalizer"] = object{"type": "NFC"}
	}
	if bos, ok := config["bos_token"].(string); ok && config["add_bos_token"] == true {
		id := slices.Index(tokens, bos)
		before := object{"SpecialToken": object{"id": bos, "type_id": 0}}
		a, b := object{"Sequence": object{"id": "A", "type_id": 0}}, object{"Sequence": object{"id": "B", "type_id": 1}}
		file["post_processor"] = object{"type": "TemplateProcessing", "single": []object{before, a}, "pair": []object{before, a, before, b},
			"special_tokens": object{bos: object{"id": bos, "ids": []int{id}, "tokens": []string{bos}}}}
	}
	return writeJSON(dir, "tokenizer.json", file)
}

// writeSentencePiece writes the tokenizer.model of a BPE with scores
// (https://github.com/google/sentencepiece/blob/master/src/sentencepiece_model.proto).
func (s source) writeSentencePiece(dir string, tokens []string, types []float64) error {
	scores, _ := s.values["tokenizer.ggml.scores"].([]float64)
	if len(scores) != len(tokens) || len(types) != len(tokens) {
		return fmt.Errorf("it has %d tokens with %d scores and %d types", len(tokens), len(scores), len(types))
	}
	var model []byte
	for id, token := range tokens {
		piece := protowire.AppendString(protowire.AppendTag(nil, 1, protowire.BytesType), token)
		piece = protowire.AppendFixed32(protowire.AppendTag(piece, 2, protowire.Fixed32Type), math.Float32bits(float32(scores[id])))
		piece = protowire.AppendVarint(protowire.AppendTag(piece, 3, protowire.VarintType), uint64(types[id]))
		model = protowire.AppendBytes(protowire.AppendTag(model, 1, protowire.BytesType), piece)
	}
	prefix := uint64(1)
	if s.values["tokenizer.ggml.add_space_prefix"] == false {
		prefix = 0
	}
	numbers := func(fields map[protowire.Number]uint64) (message []byte) {
		for _, field := range []protowire.Number{3, 4, 5, 35} {
			if v, ok := fields[field]; ok {
				message = protowire.AppendVarint(protowire.AppendTag(message, field, protowire.VarintType), v)
			}
		}
		return message
	}
	model = protowire.AppendBytes(protowire.AppendTag(model, 2, protowire.BytesType), numbers(map[protowire.Number]uint64{3: 2, 35: 1}))           // BPE with byte fallback
	model = protowire.AppendBytes(protowire.AppendTag(model, 3, protowire.BytesType), numbers(map[protowire.Number]uint64{3: prefix, 4: 0, 5: 1})) // a space before the text, none removed, marks for spaces
	return durable.WriteFile(filepath.Join(dir, "tokenizer.model"), model, 0o644)
}
