package safetensors

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"slices"
)

// Tensor is a tensor to write.
type Tensor struct {
	Name  string
	Shape []int
	Data  []float32
}

// Write writes the tensors as one file with the element type t. The output does not depend on the order of the
// tensors. If a number is not finite, or too large for t, Write fails before it has written anything.
func Write(w io.Writer, t DType, tensors []Tensor) error {
	if !t.Float() {
		return fmt.Errorf("type %q: expected F32, F16 or BF16", t)
	}

	tensors = slices.SortedFunc(slices.Values(tensors), func(a, b Tensor) int { return cmp.Compare(a.Name, b.Name) })
	infos := make([]Info, len(tensors))
	for i, x := range tensors {
		infos[i] = Info{Name: x.Name, DType: t, Shape: x.Shape}
		nameTaken := x.Name == "__metadata__" || (i > 0 && tensors[i-1].Name == x.Name)
		if n := infos[i].Size(); n != len(x.Data) || nameTaken {
			return fmt.Errorf("tensor %q has %d elements for shape %v; expected %d, and a unique name", x.Name, len(x.Data), x.Shape, n)
		}
		if err := checkFloats(t, x.Data); err != nil {
			return fmt.Errorf("tensor %q: %w", x.Name, err)
		}
	}

	header, err := headerOf(infos)
	if err != nil {
		return err
	}
	if _, err := w.Write(header); err != nil {
		return err
	}

	for _, x := range tensors {
		if err := writeFloats(w, t, x.Data); err != nil {
			return err
		}
	}
	return nil
}

// WriteEach writes the tensors that infos describes as one file. It calls fill to get the numbers of one tensor at a
// time, so that only one tensor is in memory. It fails if a number is not finite, or too large for the tensor's type.
func WriteEach(w io.Writer, infos []Info, fill func(t Info, dst []float32) error) error {
	for _, t := range infos {
		if !t.DType.Float() && !t.verbatim {
			return fmt.Errorf("tensor %q: type %q; expected F32, F16 or BF16", t.Name, t.DType)
		}
	}

	var data []float32
	return WriteRaw(w, infos, func(t Info) error {
		if t.verbatim {
			return t.copyTo(w)
		}

		data = slices.Grow(data[:0], t.Size())[:t.Size()]
		if err := fill(t, data); err != nil {
			return err
		}
		if err := checkFloats(t.DType, data); err != nil {
			return fmt.Errorf("tensor %q: %w", t.Name, err)
		}
		return writeFloats(w, t.DType, data)
	})
}

func (t Info) copyTo(w io.Writer) error {
	for _, part := range t.Stored() {
		if err := part.checkHasValues(); err != nil {
			return err
		}
		if _, err := w.Write(part.data); err != nil {
			return err
		}
	}
	return nil
}

// WriteRaw writes the header of a file, and then calls write for each tensor. That must write the tensor's elements to w, in row-major
// order and little-endian.
func WriteRaw(w io.Writer, infos []Info, write func(Info) error) error {
	// The widest types come first, which keeps every tensor aligned to its element size.
	infos = slices.SortedFunc(slices.Values(infos), func(a, b Info) int {
		return cmp.Or(cmp.Compare(sizes[b.DType], sizes[a.DType]), cmp.Compare(a.Name, b.Name))
	})

	var stored []Info
	for _, t := range infos {
		stored = append(stored, t.Stored()...)
	}

	header, err := headerOf(stored)
	if err != nil {
		return err
	}
	if _, err := w.Write(header); err != nil {
		return err
	}

	for _, t := range infos {
		if err := write(t); err != nil {
			return err
		}
	}
	return nil
}

// writeFloats writes the numbers of a tensor in chunks, which bounds the memory for a model of
// any size.
func writeFloats(w io.Writer, t DType, data []float32) error {
	const chunkSize = 64 << 10
	buffer := make([]byte, 2*min(len(data), chunkSize))
	for chunk := range slices.Chunk(data, chunkSize) {
		if _, err := w.Write(encodeFloats(buffer, t, chunk)); err != nil {
			return err
		}
	}
	return nil
}

// headerOf returns the start of a file: the header's length, its JSON and its padding. infos must be in the
// order of their data.
func headerOf(infos []Info) ([]byte, error) {
	var b bytes.Buffer
	b.WriteString(`{"__metadata__":{"format":"pt"}`)

	var at int64
	for _, t := range infos {
		name, err := json.Marshal(t.Name)
		if err != nil {
			return nil, err
		}
		shape, err := json.Marshal(append([]int{}, t.Shape...)) // A scalar's nil shape must become [], not null.
		if err != nil {
			return nil, err
		}

		size := int64(t.Size()) * sizes[t.DType]
		fmt.Fprintf(&b, `,%s:{"dtype":"%s","shape":%s,"data_offsets":[%d,%d]}`, name, t.DType, shape, at, at+size)
		at += size
	}
	b.WriteByte('}')

	for b.Len()%8 != 0 {
		b.WriteByte(' ')
	}

	length := binary.LittleEndian.AppendUint64(nil, uint64(b.Len()))
	return append(length, b.Bytes()...), nil
}
