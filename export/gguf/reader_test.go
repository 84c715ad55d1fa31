package gguf

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"slices"

	"carillon/internal/safetensors"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// file is the content of a GGUF file.
type file struct {
	values  map[string]any // arrays are []any
	tensors map[string]safetensors.Tensor
}

// open reads a file that Write has made. It panics on any other.
func open(path string) file {
	data := must(os.ReadFile(path))
	r := bytes.NewReader(data)
	signature := next[[4]byte](r)
	version := next[uint32](r)
	if string(signature[:]) != "GGUF" || version != 3 {
		panic(fmt.Sprintf("the file starts with %q and version %d", signature, version))
	}

	f := file{values: map[string]any{}, tensors: map[string]safetensors.Tensor{}}
	tensors := next[uint64](r)
	values := next[uint64](r)
	for range values {
		key := nextString(r)
		f.values[key] = nextValue(r, next[uint32](r))
	}

	kinds := map[string]kind{}
	offsets := map[string]uint64{}
	for range tensors {
		t := safetensors.Tensor{Name: nextString(r)}
		size := 1
		for range next[uint32](r) {
			t.Shape = slices.Insert(t.Shape, 0, int(next[uint64](r)))
			size *= t.Shape[0]
		}
		t.Data = make([]float32, size)
		f.tensors[t.Name] = t
		kinds[t.Name] = next[kind](r)
		offsets[t.Name] = next[uint64](r)
	}

	start := (len(data) - r.Len() + 31) / 32 * 32
	for name, t := range f.tensors {
		decode(t.Data, kinds[name], bytes.NewReader(data[start:][offsets[name]:]))
	}
	return f
}

func next[T any](r io.Reader) (v T) {
	must(0, binary.Read(r, binary.LittleEndian, &v))
	return v
}

func nextString(r io.Reader) string {
	text := make([]byte, next[uint64](r))
	must(io.ReadFull(r, text))
	return string(text)
}

func nextValue(r io.Reader, valueType uint32) any {
	switch valueType {
	case 4:
		return float64(next[uint32](r))
	case 5:
		return float64(next[int32](r))
	case 6:
		return float64(next[float32](r))
	case 7:
		return next[bool](r)
	case 8:
		return nextString(r)
	case 9:
		elementType := next[uint32](r)
		all := make([]any, next[uint64](r))
		for i := range all {
			all[i] = nextValue(r, elementType)
		}
		return all
	}
	panic(fmt.Sprint("a value of type ", valueType))
}

func decode(dst []float32, k kind, r io.Reader) {
	var scale float32
	for i := range dst {
		switch k {
		case f32:
			dst[i] = next[float32](r)
		case f16:
			dst[i] = safetensors.FromFloat16(next[uint16](r))
		case q8_0:
			if i%32 == 0 {
				scale = safetensors.FromFloat16(next[uint16](r))
			}
			dst[i] = scale * float32(next[int8](r))
		}
	}
}
