package torchfile

import (
	"bufio"
	"fmt"
	"slices"
	"strings"

	"carillon/internal/safetensors"
)

// A pickle may refer only to these names, and to those in storageTypes.
const (
	orderedDict      global = "collections.OrderedDict"
	rebuildTensor    global = "torch._utils._rebuild_tensor_v2"
	rebuildParameter global = "torch._utils._rebuild_parameter"
)

var storageTypes = map[global]safetensors.DType{
	"torch.DoubleStorage":   "F64",
	"torch.FloatStorage":    safetensors.F32,
	"torch.HalfStorage":     safetensors.F16,
	"torch.BFloat16Storage": safetensors.BF16,
	"torch.LongStorage":     "I64",
	"torch.IntStorage":      "I32",
	"torch.ShortStorage":    "I16",
	"torch.CharStorage":     "I8",
	"torch.ByteStorage":     "U8",
	"torch.BoolStorage":     "BOOL",
}

// maxElements limits all sizes, so that their sums cannot overflow.
const maxElements = 1 << 40

// storage names an array in the file, which several tensors may share.
type storage struct {
	key      string
	dtype    safetensors.DType
	elements int
}

func (s storage) elementSize() int { return int(safetensors.Info{DType: s.dtype}.Bytes()) }
func (s storage) bytes() int       { return s.elements * s.elementSize() }

// tensor is a view of a storage. offset and strides count elements.
type tensor struct {
	storage
	offset         int
	shape, strides []int
	data           []byte // the whole storage, once it is found
}

// unpack assigns t[i] to *dst, and reports whether it exists and has that type.
func unpack[T any](t []any, i int, dst *T) (ok bool) {
	if i < len(t) {
		*dst, ok = t[i].(T)
	}
	return ok
}

// globalOf returns the global for a module and a name, if it describes tensors.
func globalOf(parts tuple) (any, error) {
	var module, name string
	if !unpack(parts, 0, &module) || !unpack(parts, 1, &name) {
		return nil, errMalformed
	}

	g := global(strings.TrimSuffix(module, ".cuda") + "." + name)
	if g != orderedDict && g != rebuildTensor && g != rebuildParameter && storageTypes[g] == "" {
		return nil, fmt.Errorf("the pickle refers to %.80q, which is not loaded; expected only a state dict of dense tensors", g)
	}
	return g, nil
}

// storageOf reads a persistent ID: "storage", the type, the key, the device, the number of elements, and in old files None.
func storageOf(value any) (any, error) {
	var (
		s        storage
		class    global
		elements int64
	)

	id, _ := value.(tuple)
	isComplete := unpack(id, 1, &class) && unpack(id, 2, &s.key) && unpack(id, 4, &elements)
	isView := len(id) > 5 && id[5] != nil
	if !isComplete || isView || storageTypes[class] == "" || elements < 0 || elements > maxElements {
		return nil, errMalformed
	}

	s.dtype = storageTypes[class]
	s.elements = int(elements)
	return s, nil
}

// construct returns the value for which Python would call a global with a tuple of arguments.
func construct(call tuple) (any, error) {
	var (
		function global
		args     tuple
		pairs    *list
		wrapped  *tensor
	)

	switch {
	case !unpack(call, 0, &function) || !unpack(call, 1, &args):
		return nil, errMalformed
	case function == orderedDict && (len(args) == 0 || unpack(args, 0, &pairs)):
		return &dict{initial: pairs}, nil
	case function == rebuildParameter && unpack(args, 0, &wrapped):
		return wrapped, nil
	case function == rebuildTensor && len(args) == 6: // A seventh argument would negate or conjugate the values.
		return tensorOf(args)
	}
	return nil, errMalformed
}

// tensorOf returns the tensor for a storage, an offset, a shape and strides.
func tensorOf(args tuple) (any, error) {
	t := &tensor{shape: sizesOf(args[2]), strides: sizesOf(args[3])}
	offset := sizesOf(args[1:2])
	if !unpack(args, 0, &t.storage) || offset == nil || t.shape == nil || len(t.strides) != len(t.shape) {
		return nil, errMalformed
	}
	t.offset = offset[0]

	// Floats cannot overflow, and are exact within the limit.
	size := 1.0
	last := float64(t.offset)
	for i, n := range t.shape {
		size *= float64(max(n, 1))
		last += float64(float64(n-1) * float64(t.strides[i]))
	}

	if size > maxElements || (last >= float64(t.elements) && !t.isEmpty()) {
		return nil, fmt.Errorf("a tensor of shape %v and strides %v at offset %d exceeds its storage of %d elements",
			t.shape, t.strides, t.offset, t.elements)
	}
	return t, nil
}

// sizesOf converts a short tuple of sizes. It returns nil for any other value.
func sizesOf(value any) []int {
	const maxRank = 8

	items, ok := value.(tuple)
	if !ok || len(items) > maxRank {
		return nil
	}

	sizes := make([]int, len(items))
	for i, item := range items {
		n, ok := item.(int64)
		if !ok || n < 0 || n > maxElements {
			return nil
		}
		sizes[i] = int(n)
	}
	return sizes
}

func (t *tensor) isEmpty() bool { return slices.Contains(t.shape, 0) }

// writeFrom writes the elements along an axis and all later ones, in row-major order. at is the index of the first in the storage,
// and size the bytes of each.
func (t *tensor) writeFrom(w *bufio.Writer, size, axis, at int) (err error) {
	switch {
	case axis == len(t.shape):
		_, err = w.Write(t.data[at*size:][:size])
	case axis == len(t.shape)-1 && t.strides[axis] == 1:
		_, err = w.Write(t.data[at*size:][:t.shape[axis]*size])
	default:
		for i := 0; i < t.shape[axis] && err == nil; i++ {
			err = t.writeFrom(w, size, axis+1, at+i*t.strides[axis])
		}
	}
	return err
}
