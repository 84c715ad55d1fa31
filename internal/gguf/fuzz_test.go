package gguf

import (
	"bytes"
	"encoding/binary"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// The types of 64 bits, which Write does not use.
const uint64Value, int64Value, float64Value = 10, 11, 12

// sizes and tokenIDs are the whole numbers of a small model.
var (
	sizes = map[string]int{
		"llama.attention.head_count": 2, "llama.attention.head_count_kv": 2, "llama.attention.key_length": 16, "llama.embedding_length": 32,
		"llama.feed_forward_length": 8, "llama.block_count": 1, "llama.context_length": 16,
	}
	tokenIDs = []string{"tokenizer.ggml.bos_token_id", "tokenizer.ggml.eos_token_id", "tokenizer.ggml.unknown_token_id", "tokenizer.ggml.padding_token_id"}
)

const tokenTypes = "tokenizer.ggml.token_type"

// number is a value of 64 bits.
type number struct {
	kind uint32
	bits uint64
}

// hostile are numbers that are no size, id or type.
var hostile = []number{
	{uint64Value, math.MaxUint64}, {uint64Value, 1 << 63}, {uint64Value, 1 << 62}, {int64Value, math.MaxUint64},
	{float64Value, math.Float64bits(math.NaN())}, {float64Value, math.Float64bits(math.Inf(1))}, {float64Value, math.Float64bits(1.5)},
}

// smallFile returns a file that can be unpacked, with a tokenizer of a kind, but with n as the value of key.
func smallFile(t testing.TB, tokenizer, key string, n number) []byte {
	t.Helper()
	var m metadata
	for _, name := range slices.Sorted(maps.Keys(sizes)) {
		m.add(name, sizes[name])
	}
	m.add("general.architecture", "llama")
	m.add("tokenizer.ggml.model", tokenizer)
	m.add("tokenizer.ggml.pre", "llama-bpe")
	m.add("tokenizer.ggml.tokens", []string{"a", " b\n"})
	m.add("tokenizer.ggml.scores", []float32{0, 0})
	m.add(tokenTypes, []int32{normalToken, controlToken})
	if key == tokenTypes { // the last value of a key counts
		m.list(key, n.kind, 2)
		m.data = binary.LittleEndian.AppendUint64(m.data, n.bits)
	} else {
		m.key(key, n.kind)
	}
	m.data = binary.LittleEndian.AppendUint64(m.data, n.bits)
	var b bytes.Buffer
	tensors := []outgoing{{name: "token_embd.weight", shape: []int{2, 32}, kind: q8_0}, {name: "blk.0.attn_k.weight", shape: []int{4, 2}, kind: f16}}
	if err := writeFile(&b, m, tensors, func(_ outgoing, x []float32) ([]float32, error) { return x, nil }); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// unpackBytes unpacks a file's content. It must give a directory or an error, not both.
func unpackBytes(t testing.TB, data []byte) (dir string, err error) {
	t.Helper()
	path, dir := filepath.Join(t.TempDir(), "x.gguf"), filepath.Join(t.TempDir(), "out")
	if err := os.WriteFile(path, data, 0o644); err != nil {
		t.Fatal(err)
	}
	_, err = Unpack(path, dir)
	if _, statErr := os.Stat(dir); (statErr == nil) != (err == nil) {
		t.Errorf("error %v, and the directory: %v", err, statErr)
	}
	return dir, err
}

func TestSizesAndTypesOutOfRangeAreRefused(t *testing.T) {
	for _, key := range append(slices.Collect(maps.Keys(sizes)), tokenTypes) {
		for _, n := range hostile {
			if _, err := unpackBytes(t, smallFile(t, "llama", key, n)); err == nil || !strings.Contains(err.Error(), key) {
				t.Errorf("%s of type %d with the bits %#x: %v", key, n.kind, n.bits, err)
			}
		}
	}
}

// Files say that they lack a special token with an id of -1, in any type.
func TestTokenIDsOutOfRangeNameNoToken(t *testing.T) {
	for _, key := range tokenIDs {
		for _, n := range hostile {
			dir, err := unpackBytes(t, smallFile(t, "gpt2", key, n))
			text, _ := os.ReadFile(filepath.Join(dir, "tokenizer_config.json"))
			if err != nil || bytes.Contains(text, []byte(`_token": "`)) {
				t.Errorf("%s of type %d with the bits %#x: %v, %s", key, n.kind, n.bits, err, text)
			}
		}
	}
}

// A file from anywhere causes no panic, and takes no memory that it does not have.
func FuzzOpen(f *testing.F) {
	for _, tokenizer := range []string{"gpt2", "llama"} {
		data := smallFile(f, tokenizer, tokenIDs[0], number{uint64Value, 1})
		if _, err := unpackBytes(f, data); err != nil {
			f.Fatalf("the seed does not reach all of Unpack: %v", err)
		}
		f.Add(data)
	}
	f.Fuzz(func(t *testing.T, data []byte) { _, _ = unpackBytes(t, data) })
}

// Changed bytes seldom give a value another type and leave the file whole, so this target changes the values.
func FuzzNumbers(f *testing.F) {
	keys := slices.Concat(slices.Sorted(maps.Keys(sizes)), tokenIDs, []string{tokenTypes, "general.alignment", "llama.rope.freq_base"})
	for i := range keys {
		f.Add(uint8(i), uint8(0), uint64(math.MaxUint64), i%2 == 0)
	}
	f.Fuzz(func(t *testing.T, key, kind uint8, bits uint64, byteLevel bool) {
		tokenizer := map[bool]string{true: "gpt2", false: "llama"}[byteLevel]
		_, _ = unpackBytes(t, smallFile(t, tokenizer, keys[int(key)%len(keys)], number{uint64Value + uint32(kind)%3, bits}))
	})
}
