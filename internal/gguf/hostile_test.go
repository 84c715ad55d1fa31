package gguf

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

// listed is a tensor in the head of a file.
type listed struct {
	name string
	dims []uint64
	kind uint32
	at   uint64
}

// writeHead writes a file with a head, and padding in place of numbers.
func writeHead(t *testing.T, heads, keyHeads int, tensors []listed, padding int) string {
	t.Helper()
	var m metadata
	m.add("general.architecture", "llama")
	for key, value := range map[string]int{"attention.head_count": heads, "attention.head_count_kv": keyHeads, "embedding_length": 8, "feed_forward_length": 8, "block_count": 1, "context_length": 16} {
		m.add("llama."+key, value)
	}
	m.add("tokenizer.ggml.model", "gpt2")
	m.add("tokenizer.ggml.pre", "llama-bpe")
	m.add("tokenizer.ggml.tokens", []string{"a", "<s>"})
	m.add("tokenizer.ggml.token_type", []int32{1, 3})
	m.add("tokenizer.ggml.bos_token_id", 1)
	b := binary.LittleEndian.AppendUint32([]byte("GGUF"), 3)
	b = binary.LittleEndian.AppendUint64(b, uint64(len(tensors)))
	b = append(binary.LittleEndian.AppendUint64(b, m.count), m.data...)
	for _, x := range tensors {
		b = append(binary.LittleEndian.AppendUint64(b, uint64(len(x.name))), x.name...)
		b = binary.LittleEndian.AppendUint32(b, uint32(len(x.dims)))
		for _, d := range x.dims {
			b = binary.LittleEndian.AppendUint64(b, d)
		}
		b = binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint32(b, x.kind), x.at)
	}
	b = append(b, make([]byte, aligned(len(b))-len(b)+padding)...)
	path := filepath.Join(t.TempDir(), "model.gguf")
	if err := os.WriteFile(path, b, 0o644); err != nil {
		t.Fatal(err)
	}
	return path
}

var embedding = listed{"token_embd.weight", []uint64{8, 2}, 0, 0}

// Files come from strangers: none may crash the program or fill the disk.
func TestHostileFiles(t *testing.T) {
	keys := listed{"blk.0.attn_k.weight", []uint64{8, 8}, 0, 64}
	shared := []listed{embedding}
	for _, layer := range []string{"0", "1", "2", "3"} {
		shared = append(shared, listed{"blk." + layer + ".ffn_up.weight", []uint64{64, 8}, 0, 0})
	}
	for _, tt := range []struct {
		name            string
		heads, keyHeads int
		tensors         []listed
		want            string
	}{
		{"no heads", 2, 0, []listed{embedding, keys}, "8 rows for 0 heads"},
		{"more heads than rows", 8, 8, []listed{embedding, keys}, "8 rows for 8 heads"},
		{"an unknown type", 2, 2, []listed{embedding, {"rope_freqs.weight", []uint64{1 << 30, 1 << 29}, 99, 0}}, "which is not supported"},
		{"an offset that overflows", 2, 2, []listed{embedding, {"output_norm.weight", []uint64{1<<30 + 1, 1<<30 - 1}, 0, 1<<62 - 1}}, ""},
		{"tensors that share bytes", 2, 2, shared, "cut short"},
	} {
		_, err := Unpack(writeHead(t, tt.heads, tt.keyHeads, tt.tensors, 4096), filepath.Join(t.TempDir(), "out"))
		if err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: error %v; want %q", tt.name, err, tt.want)
		}
	}
}

// llama.cpp adds <s> for Llama 3 if a file does not say whether.
func TestUnpackAtTheSameTime(t *testing.T) {
	path, out := writeHead(t, 2, 2, []listed{embedding}, 4096), filepath.Join(t.TempDir(), "out")
	var all sync.WaitGroup
	for range 4 {
		all.Go(func() {
			if _, err := Unpack(path, out); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	var config struct {
		AddBOS bool `json:"add_bos_token"`
	}
	if fromJSON(t, filepath.Join(out, "tokenizer_config.json"), &config); !config.AddBOS {
		t.Error("no <s> is added")
	}
}

// transformers 5 has rope_theta and rope_scaling in one.
func TestRopeParameters(t *testing.T) {
	dir := makeModel(t, "llama", "llama3", func(c map[string]any) {
		delete(c, "rope_theta")
		c["rope_parameters"] = map[string]any{"rope_type": "llama3", "rope_theta": 500000.0, "factor": 32, "low_freq_factor": 1, "high_freq_factor": 4, "original_max_position_embeddings": 8192}
	})
	path := filepath.Join(t.TempDir(), "model.gguf")
	if _, err := Write(dir, path, Options{Weights: "f16"}); err != nil {
		t.Fatal(err)
	}
	f, err := open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	s := source{f, "llama"}
	if _, ok := s.find(ropeFactors); !ok || f.values["llama.rope.freq_base"] != 500000.0 {
		t.Errorf("factors %t, base %v", ok, f.values["llama.rope.freq_base"])
	}
}

func TestHostileConfigurationsAreNotWritten(t *testing.T) {
	for _, tt := range []struct {
		key   string
		value int
		want  string
	}{
		{"num_attention_heads", 0, "num_attention_heads is 0"},
		{"num_key_value_heads", 1 << 20, "rows for 1048576 heads"},
		{"vocab_size", -1, "vocab_size is -1"},
		{"vocab_size", 1 << 50, "vocab_size is"},
		{"max_position_embeddings", 1 << 32, "max_position_embeddings is"},
	} {
		dir := makeModel(t, "llama", "llama3", func(c map[string]any) { c[tt.key] = tt.value })
		if _, err := Write(dir, filepath.Join(t.TempDir(), "model.gguf"), Options{Weights: "f16"}); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s %d: error %v; want %q", tt.key, tt.value, err, tt.want)
		}
	}
}
