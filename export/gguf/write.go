// Package gguf writes a Hugging Face model directory as one file for llama.cpp, with weights, configuration, tokenizer and
// chat templates (https://github.com/ggml-org/ggml/blob/master/docs/gguf.md). It does not read such files.
//
// The hyperparameters come from package decoder, and each tensor's GGUF name follows from its nn.Role. A setting
// that llama.cpp would ignore is an error.
package gguf

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	"carillon/internal/durable"
	"carillon/internal/floatbytes"
	"carillon/internal/safetensors"
)

// Types lists the values that Options.Weights accepts, from the smallest file to the largest.
var Types = []string{"q8_0", "f16", Exact}

// Exact is the type that does not round.
const Exact = "f32"

// weightTypes maps each of Types to the type of the matrices, and to the value of general.file_type.
var weightTypes = map[string]struct {
	matrices kind
	fileType int
}{
	Exact:  {matrices: f32, fileType: 0},
	"f16":  {matrices: f16, fileType: 1},
	"q8_0": {matrices: q8_0, fileType: 7},
}

// Every file starts with the magic string and the version of the format.
const (
	magic         = "GGUF"
	formatVersion = 3
)

// These are the type codes of metadata values.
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
	notes []string // warnings about what the format cannot express
}

func (m *metadata) note(format string, args ...any) {
	m.notes = append(m.notes, fmt.Sprintf(format, args...))
}

func (m *metadata) key(name string, t uint32) {
	m.text(name)
	m.data = binary.LittleEndian.AppendUint32(m.data, t)
	m.count++
}

func (m *metadata) text(s string) {
	m.data = appendString(m.data, s)
}

// appendString appends a string, preceded by its length.
func appendString(b []byte, s string) []byte {
	b = binary.LittleEndian.AppendUint64(b, uint64(len(s)))
	return append(b, s...)
}

// add adds a value: a string, bool, int, float64, or a list of strings, int32 or float32.
func (m *metadata) add(name string, value any) {
	switch v := value.(type) {
	case string:
		m.key(name, stringValue)
		m.text(v)
	case bool:
		m.key(name, boolValue)
		m.data, _ = binary.Append(m.data, binary.LittleEndian, v) // This cannot fail for a bool.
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
	m.data = binary.LittleEndian.AppendUint32(m.data, t)
	m.data = binary.LittleEndian.AppendUint64(m.data, uint64(n))
}

// tensor is a tensor to write.
type tensor struct {
	name   string
	shape  []int
	kind   kind
	values func() ([]float32, error)
}

func (t tensor) bytes() int {
	n := 1
	for _, d := range t.shape {
		n *= d
	}

	k := blocks[t.kind]
	return n / k.numbers * k.bytes
}

// Check returns an error if the model in a Hugging Face directory cannot be exported to GGUF.
func Check(dir string) error {
	_, err := readConfig(dir)
	return err
}

// Options say how a file is written.
type Options struct {
	// Weights is the type of the matrices, one of Types. All other tensors are float32.
	Weights string
	// Chat says that the model is for conversations. If llama.cpp cannot tokenize both conversations and plain texts
	// correctly, conversations then take priority.
	Chat bool
}

// Write converts a Hugging Face directory to a GGUF file at path. It returns notes for the user about how the model will differ
// in llama.cpp.
func Write(dir, path string, o Options) (notes []string, err error) {
	var m metadata
	err = write(&m, dir, path, o)
	return m.notes, err
}

func write(m *metadata, dir, path string, o Options) error {
	c, err := readConfig(dir)
	if err != nil {
		return err
	}

	base, err := safetensors.OpenDir(dir)
	if err != nil {
		return err
	}
	defer base.Close()

	tensors, err := c.tensors(dir, base, weightTypes[o.Weights].matrices)
	if err != nil {
		return err
	}

	m.add("general.architecture", c.arch.name)
	m.add("general.file_type", weightTypes[o.Weights].fileType)
	m.add("general.quantization_version", 2)
	c.describe(m)
	tensors = append(tensors, c.describeRopeScaling(m)...)
	slices.SortFunc(tensors, func(a, b tensor) int { return strings.Compare(a.name, b.name) })
	if err := describeTokenizer(m, dir, c.Vocab, o.Chat); err != nil {
		return err
	}

	out, err := durable.Create(path, 0o644)
	if err != nil {
		return err
	}
	defer out.Cleanup()

	w := bufio.NewWriterSize(out, 1<<20)
	err = writeFile(w, *m, tensors)
	if err := errors.Join(err, w.Flush()); err != nil {
		return err
	}
	return out.Replace()
}

// writeFile writes the header, the metadata, the descriptions of the tensors, and their data.
func writeFile(w io.Writer, m metadata, tensors []tensor) error {
	head := []byte(magic)
	head = binary.LittleEndian.AppendUint32(head, formatVersion)
	head = binary.LittleEndian.AppendUint64(head, uint64(len(tensors)))
	head = binary.LittleEndian.AppendUint64(head, m.count)
	head = append(head, m.data...)

	offset := 0
	for _, t := range tensors {
		head = appendString(head, t.name)
		head = binary.LittleEndian.AppendUint32(head, uint32(len(t.shape)))
		for _, d := range slices.Backward(t.shape) {
			head = binary.LittleEndian.AppendUint64(head, uint64(d))
		}
		head = binary.LittleEndian.AppendUint32(head, uint32(t.kind))
		head = binary.LittleEndian.AppendUint64(head, uint64(offset))
		offset += aligned(t.bytes())
	}
	if _, err := w.Write(padded(head)); err != nil {
		return err
	}

	for _, t := range tensors {
		x, err := t.values()
		if err != nil {
			return err
		}
		data, err := encode(t.kind, x)
		if err != nil {
			return fmt.Errorf("tensor %s: %w", t.name, err)
		}
		if _, err := w.Write(padded(data)); err != nil {
			return err
		}
	}
	return nil
}

// padded appends zeros to b up to the next multiple of alignment.
func padded(b []byte) []byte {
	return append(b, make([]byte, aligned(len(b))-len(b))...)
}

// aligned rounds n up to a multiple of alignment.
func aligned(n int) int { return (n + alignment - 1) / alignment * alignment }
