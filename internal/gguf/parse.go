package gguf

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
)

// kind is the type of a tensor's numbers, as ggml numbers them.
type kind uint32

const (
	f32  kind = 0
	f16  kind = 1
	q8_0 kind = 8
	bf16 kind = 30
)

func (k kind) String() string {
	names := map[kind]string{f32: "F32", f16: "F16", 2: "Q4_0", 3: "Q4_1", 6: "Q5_0", 7: "Q5_1", q8_0: "Q8_0", 10: "Q2_K", 11: "Q3_K", 12: "Q4_K", 13: "Q5_K", 14: "Q6_K", bf16: "BF16"}
	if name, ok := names[k]; ok {
		return name
	}
	return fmt.Sprintf("number %d", uint32(k))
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

// tensor is a tensor of a file.
type tensor struct {
	name  string
	shape []int // as at Hugging Face: rows first
	kind  kind
	in    *os.File
	at    int64 // in that file
}

func (t tensor) size() int {
	n := 1
	for _, d := range t.shape {
		n *= d
	}
	return n
}

// file is an opened GGUF file, which may be in several parts.
type file struct {
	parts   []*os.File
	values  map[string]any // numbers as float64, arrays as []float64 or []string
	tensors []tensor
}

// Limits on what a stranger's file may ask for.
const (
	maxValues  = 1 << 16
	maxTensors = 1 << 16
	maxArray   = 1 << 24
)

// open reads the head of a file. Existing libraries remove white space around strings, which many tokens are.
func open(path string) (*file, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	info, err := f.Stat()
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	out := &file{parts: []*os.File{f}, values: map[string]any{}}
	r := &reader{in: bufio.NewReaderSize(f, 1<<20), left: info.Size()}
	out.parse(r)
	for left, i := info.Size(), 0; i < len(out.tensors) && r.err == nil; i++ {
		t := out.tensors[i]
		k, known := blocks[t.kind]
		if !known {
			r.fail("tensor %s: its numbers are of type %s, which is not supported; llama-quantize --allow-requantize FILE OUT q8_0 converts them", t.name, t.kind)
			break
		}
		n := int64(t.size() / k.numbers * k.bytes)
		if left -= n; left < 0 || t.at > info.Size()-n { // no two tensors share bytes
			r.fail("it is cut short: tensor %s ends after byte %d", t.name, info.Size())
		}
	}
	if r.err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", path, r.err), f.Close())
	}
	return out, nil
}

func (f *file) parse(r *reader) {
	if start := string(r.bytes(4)); r.err == nil && start != magic {
		r.fail("it starts with %q; expected %s", start, magic)
		return
	}
	if version := r.uint32(); r.err == nil && version != 2 && version != 3 {
		r.fail("version %d of the format; expected 2 or 3", version)
	}
	tensors, values := r.count(maxTensors, "tensors"), r.count(maxValues, "values")
	for i := 0; i < values && r.err == nil; i++ {
		name := r.string()
		f.values[name] = r.value(r.uint32())
	}
	for i := 0; i < tensors && r.err == nil; i++ {
		f.tensors = append(f.tensors, r.tensor())
	}
	align := int64(alignment)
	if a, ok := f.values["general.alignment"].(float64); ok && a >= 8 && a <= 1<<20 {
		align = int64(a)
	}
	start := (r.at + align - 1) / align * align
	for i := range f.tensors {
		f.tensors[i].in = f.parts[0]
		f.tensors[i].at += start
	}
}

// reader reads little-endian values, and keeps the first error.
type reader struct {
	in       *bufio.Reader
	at, left int64
	err      error
}

func (r *reader) fail(format string, args ...any) {
	if r.err == nil {
		r.err = fmt.Errorf(format, args...)
	}
}

// bytes returns the next n bytes, or n zeros after an error.
func (r *reader) bytes(n int64) []byte {
	if r.err == nil && (n < 0 || n > r.left) {
		r.fail("broken, or cut short: %d bytes are to follow byte %d, and there are %d", n, r.at, r.left)
	}
	if r.err != nil {
		return make([]byte, min(max(n, 0), 8))
	}
	b := make([]byte, n)
	_, r.err = io.ReadFull(r.in, b)
	r.at, r.left = r.at+n, r.left-n
	return b
}

func (r *reader) uint32() uint32 { return binary.LittleEndian.Uint32(r.bytes(4)) }
func (r *reader) uint64() uint64 { return binary.LittleEndian.Uint64(r.bytes(8)) }
func (r *reader) string() string { return string(r.bytes(int64(min(r.uint64(), math.MaxInt64)))) }

func (r *reader) count(maxCount uint64, what string) int {
	n := r.uint64()
	if n > maxCount {
		r.fail("%d %s; the limit is %d", n, what, maxCount)
		return 0
	}
	return int(n)
}

// value reads a value of a type.
func (r *reader) value(t uint32) any {
	switch t {
	case stringValue:
		return r.string()
	case boolValue:
		return r.bytes(1)[0] != 0
	case arrayValue:
		return r.array()
	}
	return r.number(t)
}

func (r *reader) number(t uint32) float64 {
	switch t {
	case 0:
		return float64(r.bytes(1)[0])
	case 1:
		return float64(int8(r.bytes(1)[0]))
	case 2:
		return float64(binary.LittleEndian.Uint16(r.bytes(2)))
	case 3:
		return float64(int16(binary.LittleEndian.Uint16(r.bytes(2))))
	case uint32Value:
		return float64(r.uint32())
	case int32Value:
		return float64(int32(r.uint32()))
	case float32Value:
		return float64(math.Float32frombits(r.uint32()))
	case 10:
		return float64(r.uint64())
	case 11:
		return float64(int64(r.uint64()))
	case 12:
		return math.Float64frombits(r.uint64())
	}
	r.fail("a value of type %d before byte %d", t, r.at)
	return 0
}

func (r *reader) array() any {
	t, n := r.uint32(), r.count(maxArray, "elements of an array")
	if t == stringValue {
		var all []string
		for i := 0; i < n && r.err == nil; i++ {
			all = append(all, r.string())
		}
		return all
	}
	var all []float64
	for i := 0; i < n && r.err == nil; i++ {
		if t == boolValue {
			all = append(all, float64(r.bytes(1)[0]))
		} else {
			all = append(all, r.number(t))
		}
	}
	return all
}

func (r *reader) tensor() (t tensor) {
	t.name = r.string()
	axes := r.uint32()
	if axes < 1 || axes > 4 {
		r.fail("tensor %s has %d axes; expected 1 to 4", t.name, axes)
		return t
	}
	size := uint64(1)
	for range axes {
		d := r.uint64()
		if d == 0 || d > math.MaxInt32 || size > math.MaxInt64/d/8 {
			r.fail("tensor %s has an axis of length %d", t.name, d)
			return t
		}
		size *= d
		t.shape = append([]int{int(d)}, t.shape...)
	}
	t.kind = kind(r.uint32())
	at := r.uint64()
	if at > math.MaxInt64/2 {
		r.fail("tensor %s is at byte %d", t.name, at)
	}
	t.at = int64(at)
	return t
}
