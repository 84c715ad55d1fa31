// Package gguf writes a Hugging Face model directory as one file for llama.cpp, with weights, configuration, tokenizer and
// chat templates (https://github.com/ggml-org/ggml/blob/master/docs/gguf.md). It supports the families Llama, Mistral, Qwen2
// and Qwen3. It does not read such files.
package gguf

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"carillon/internal/bounded"
	"carillon/internal/durable"
	"carillon/internal/floatbytes"
	"carillon/internal/safetensors"
)

// Types are the types of weights that Write makes.
var Types = []string{"f16", "q8_0"}

// magic is the start of every file.
const magic = "GGUF"

// Is reports whether a regular file begins like a GGUF file. Its name does not matter: Ollama names files by their hashes.
func Is(path string) bool {
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer f.Close()
	start, _ := io.ReadAll(io.LimitReader(f, int64(len(magic))))
	return string(start) == magic
}

// The types of metadata, by their numbers in files.
const (
	uint32Value  = 4
	int32Value   = 5
	float32Value = 6
	boolValue    = 7
	stringValue  = 8
	arrayValue   = 9
)

// alignment is the byte alignment of tensors in a file.
const alignment = 32

// metadata is the key-value section of a file.
type metadata struct {
	data  []byte
	count uint64
	note  string // a warning about what the format cannot express
}

func (m *metadata) key(name string, t uint32) {
	m.text(name)
	m.data = binary.LittleEndian.AppendUint32(m.data, t)
	m.count++
}

func (m *metadata) text(s string) {
	m.data = append(binary.LittleEndian.AppendUint64(m.data, uint64(len(s))), s...)
}

// add adds a value: a string, bool, int, float64, or a list of strings, int32 or float32.
func (m *metadata) add(name string, value any) {
	switch v := value.(type) {
	case string:
		m.key(name, stringValue)
		m.text(v)
	case bool:
		m.key(name, boolValue)
		m.data, _ = binary.Append(m.data, binary.LittleEndian, v) // cannot fail for a bool
	case int:
		m.key(name, uint32Value)
		m.data = binary.LittleEndian.AppendUint32(m.data, uint32(v))
	case float64:
		m.key(name, float32Value)
		m.data = binary.LittleEndian.AppendUint32(m.data, math.Float32bits(float32(v)))
	case []string:
		m.list(name, stringValue, len(v))
		for _, s := range v {
			m.text(s)
		}
	case []int32:
		m.list(name, int32Value, len(v))
		m.data = append(m.data, floatbytes.Of(v)...)
	case []float32:
		m.list(name, float32Value, len(v))
		m.data = append(m.data, floatbytes.Of(v)...)
	}
}

func (m *metadata) list(name string, t uint32, n int) {
	m.key(name, arrayValue)
	m.data = binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint32(m.data, t), uint64(n))
}

// outgoing is a tensor to write.
type outgoing struct {
	name, from string // in the file, and in the directory; no from: values
	shape      []int
	kind       kind
	values     []float32
}

func (t outgoing) bytes() int {
	n := 1
	for _, d := range t.shape {
		n *= d
	}
	k := blocks[t.kind]
	return n / k.numbers * k.bytes
}

// Check returns an error if the model in a Hugging Face directory cannot be exported to GGUF.
func Check(dir string) error {
	_, _, err := describeModel(dir)
	return err
}

// architectures maps the supported values of model_type to their names in GGUF files.
var architectures = map[string]string{"llama": "llama", "mistral": "llama", "qwen2": "qwen2", "qwen3": "qwen3"}

// describeModel reads a model's configuration, and returns the name of its family in GGUF files.
func describeModel(dir string) (c modelConfig, arch string, err error) {
	if err := readJSON(dir, "config.json", &c); err != nil {
		return c, "", err
	}
	if c.Rope != nil {
		c.Scaling = c.Rope
	}
	if c.Scaling != nil {
		c.Theta = cmp.Or(c.Scaling.Theta, c.Theta)
	}
	arch = architectures[c.ModelType]
	if arch == "" {
		return c, arch, fmt.Errorf("%s: GGUF export supports the model types llama, mistral, qwen2 and qwen3, not %s",
			dir, c.ModelType)
	}
	return c, arch, c.checkSizes(filepath.Join(dir, "config.json"))
}

// Options say how a file is written.
type Options struct {
	Weights string // the type of the matrices, one of Types; all else is float32
	Chat    bool   // the model is for conversations: their tokens matter more than those of plain texts
}

// Write converts a Hugging Face directory to a GGUF file at path. It returns a note for the user if llama.cpp will tokenize
// some texts differently from the directory's tokenizer.
func Write(dir, path string, o Options) (note string, err error) {
	var m metadata
	err = write(&m, dir, path, o)
	return m.note, err
}

func write(m *metadata, dir, path string, o Options) error {
	c, arch, err := describeModel(dir)
	if err != nil {
		return err
	}
	base, err := safetensors.OpenDir(dir)
	if err != nil {
		return err
	}
	defer base.Close()
	tensors, err := c.tensors(arch, base, map[string]kind{"f16": f16, "q8_0": q8_0}[o.Weights])
	if err != nil {
		return fmt.Errorf("%s: %w", dir, err)
	}
	m.add("general.architecture", arch)
	m.add("general.name", filepath.Base(filepath.Clean(dir)))
	m.add("general.file_type", map[string]int{"f16": 1, "q8_0": 7}[o.Weights])
	m.add("general.quantization_version", 2)
	c.describe(m, arch)
	if err := describeTokenizer(m, dir, c.Vocab, o.Chat); err != nil {
		return fmt.Errorf("%s: %w", dir, err)
	}
	out, err := durable.Create(path, 0o644)
	if err != nil {
		return err
	}
	defer out.Cleanup()
	w := bufio.NewWriterSize(out, 1<<20)
	err = writeFile(w, *m, tensors, func(t outgoing, x []float32) ([]float32, error) {
		if t.from == "" {
			return t.values, nil
		}
		if err := base.Float32(t.from, x); err != nil {
			return nil, err
		}
		if isRotated(arch, t.from) {
			heads := c.Heads
			if strings.Contains(t.from, ".k_proj.") {
				heads = cmp.Or(c.KVHeads, c.Heads)
			}
			if err := checkHeads(t.from, t.shape, heads); err != nil {
				return nil, err
			}
			x = swapHalves(x, t.shape[0], heads)
		}
		return x, nil
	})
	if err := errors.Join(err, w.Flush()); err != nil {
		return err
	}
	return out.Replace()
}

func readJSON(dir, name string, into any) error {
	path := filepath.Join(dir, name)
	text, err := bounded.ReadFile(path, 1<<30)
	if err == nil {
		err = json.Unmarshal(text, into)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}

// tensors lists what to write.
func (c modelConfig) tensors(arch string, base *safetensors.Dir, matrices kind) (all []outgoing, err error) {
	for _, t := range base.Tensors() {
		if c.Tied && t.Name == "lm_head.weight" || strings.HasSuffix(t.Name, ".rotary_emb.inv_freq") {
			continue
		}
		name, err := rename(t.Name)
		if err != nil {
			return nil, err
		}
		o := outgoing{name: name, from: t.Name, shape: t.Shape, kind: f32}
		if len(t.Shape) == 2 {
			o.kind = matrices
			if t.Shape[1]%blocks[matrices].numbers != 0 {
				o.kind = f16
			}
		}
		all = append(all, o)
	}
	if s := c.Scaling; s != nil && cmp.Or(s.RopeType, s.Type) == "llama3" {
		factors := s.factors(cmp.Or(c.Theta, 10000), cmp.Or(c.HeadDim, c.Width/c.Heads))
		all = append(all, outgoing{name: ropeFactors, shape: []int{len(factors)}, kind: f32, values: factors})
	}
	slices.SortFunc(all, func(a, b outgoing) int { return strings.Compare(a.name, b.name) })
	return all, nil
}

// writeFile writes a whole file. value returns a tensor's numbers; it may use x.
func writeFile(w io.Writer, m metadata, tensors []outgoing, value func(t outgoing, x []float32) ([]float32, error)) error {
	head := []byte(magic)
	head = binary.LittleEndian.AppendUint32(head, 3) // the version
	head = binary.LittleEndian.AppendUint64(head, uint64(len(tensors)))
	head = append(binary.LittleEndian.AppendUint64(head, m.count), m.data...)
	at := 0
	for _, t := range tensors {
		head = append(binary.LittleEndian.AppendUint64(head, uint64(len(t.name))), t.name...)
		head = binary.LittleEndian.AppendUint32(head, uint32(len(t.shape)))
		for _, d := range slices.Backward(t.shape) {
			head = binary.LittleEndian.AppendUint64(head, uint64(d))
		}
		head = binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint32(head, uint32(t.kind)), uint64(at))
		at += aligned(t.bytes())
	}
	if _, err := w.Write(append(head, make([]byte, aligned(len(head))-len(head))...)); err != nil {
		return err
	}
	for _, t := range tensors {
		n := t.bytes() / blocks[t.kind].bytes * blocks[t.kind].numbers
		x, err := value(t, make([]float32, n))
		if err != nil {
			return err
		}
		data, err := encode(t.kind, x)
		if err != nil {
			return fmt.Errorf("tensor %s: %w", t.name, err)
		}
		if _, err := w.Write(append(data, make([]byte, aligned(len(data))-len(data))...)); err != nil {
			return err
		}
	}
	return nil
}

func aligned(n int) int { return (n + alignment - 1) / alignment * alignment }
