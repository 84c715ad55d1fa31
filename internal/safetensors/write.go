package safetensors

import (
	"cmp"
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

// Write writes the tensors as one file of type t. Equal tensors give equal bytes, in
// whatever order they come. Numbers that are not finite, or too large for t, are errors
// before anything is written.
func Write(w io.Writer, t DType, tensors []Tensor) error {
	tensors = slices.SortedFunc(slices.Values(tensors), func(a, b Tensor) int { return cmp.Compare(a.Name, b.Name) })
	if !t.Float() {
		return fmt.Errorf("type %q: expected F32, F16 or BF16", t)
	}
	infos := make([]Info, len(tensors))
	for i, x := range tensors {
		infos[i] = Info{Name: x.Name, DType: t, Shape: x.Shape}
		if n := infos[i].Size(); n != len(x.Data) || (i > 0 && tensors[i-1].Name == x.Name) || x.Name == "__metadata__" {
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
