package safetensors

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/edsrzf/mmap-go"

	"carillon/internal/bounded"
)

// Dir gives access to the tensors of a Hugging Face model directory, or of a single safetensors file.
// It is safe for concurrent use until it is closed.
type Dir struct {
	tensors []Info
	byName  map[string]int
	maps    []mmap.MMap
}

// The names that Hugging Face gives a model's weights.
const (
	SingleFile = "model.safetensors"
	IndexFile  = "model.safetensors.index.json"
)

// Open opens one file.
func Open(path string) (*Dir, error) {
	d := &Dir{}
	if err := d.add(path); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, d.index()
}

// OpenDir opens the weights of dir: model.safetensors, or the files that
// model.safetensors.index.json names. It fuses the matrices of single experts (see [Info.Stored]).
func OpenDir(dir string) (*Dir, error) {
	names, fileOf, err := weightFiles(dir)
	if err != nil {
		return nil, err
	}

	d := &Dir{}
	found := map[string]string{} // the file of each tensor
	for _, name := range names {
		firstNew := len(d.tensors)
		if err := d.add(filepath.Join(dir, name)); err != nil {
			return nil, errors.Join(err, d.Close())
		}
		for _, t := range d.tensors[firstNew:] {
			found[t.Name] = name
		}
	}

	if err := d.index(); err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", dir, err), d.Close())
	}
	if err := checkIndex(fileOf, found); err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", dir, err), d.Close())
	}
	if err := d.fuseExperts(); err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", dir, err), d.Close())
	}
	return d, nil
}

// checkIndex checks that each tensor is in the file that the index names. Both maps go from tensor names to file
// names: fileOf according to the index, and found according to the files themselves.
func checkIndex(fileOf, found map[string]string) error {
	for _, tensor := range slices.Sorted(maps.Keys(fileOf)) {
		if found[tensor] != fileOf[tensor] {
			return fmt.Errorf("%s says that tensor %s is in %s, which does not have it", IndexFile, tensor, fileOf[tensor])
		}
	}
	return nil
}

// weightFiles returns the names of the files with the weights of dir and, if there is an
// index, the file of each tensor.
func weightFiles(dir string) (names []string, fileOf map[string]string, err error) {
	names, fileOf, err = readIndex(filepath.Join(dir, IndexFile))
	if errors.Is(err, fs.ErrNotExist) {
		return []string{SingleFile}, nil, nil
	}
	return names, fileOf, err
}

// Files returns the names of the files that OpenDir reads, given the path of the index: the index and the files
// that it names, or SingleFile if there is no index. It does not check that the weights exist.
func Files(index string) ([]string, error) {
	names, _, err := readIndex(index)
	if errors.Is(err, fs.ErrNotExist) {
		return []string{SingleFile}, nil
	}
	return append(names, IndexFile), err
}

// readIndex returns the names of the files in an index, sorted, and the file of each tensor.
func readIndex(path string) (names []string, fileOf map[string]string, err error) {
	data, err := bounded.ReadFile(path, bounded.Config)
	if err != nil {
		return nil, nil, err
	}

	var index struct {
		WeightMap map[string]string `json:"weight_map"`
	}
	if err := json.Unmarshal(data, &index); err != nil {
		return nil, nil, fmt.Errorf("%s: %w", path, err)
	}

	for tensor, name := range index.WeightMap {
		if name != filepath.Base(name) || !strings.HasSuffix(name, ".safetensors") {
			return nil, nil, fmt.Errorf("%s: tensor %q is in %q: expected the name of a .safetensors file in the same directory",
				path, tensor, name)
		}
		names = append(names, name)
	}

	slices.Sort(names)
	names = slices.Compact(names)
	if len(names) == 0 {
		return nil, nil, fmt.Errorf("%s: weight_map names no file", path)
	}
	return names, index.WeightMap, nil
}

// add maps a file into memory, validates it, and adds its tensors to d. A missing file may have an excerpt.
func (d *Dir) add(path string) error {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) && HasExcerpt(path) {
		return d.addExcerpt(path)
	}
	if err != nil {
		return err
	}
	defer f.Close()

	if info, err := f.Stat(); err != nil || info.Size() == 0 {
		return errors.Join(fmt.Errorf("%s: an empty file is not a safetensors file", path), err)
	}

	m, err := mmap.Map(f, mmap.RDONLY, 0)
	if err != nil {
		return fmt.Errorf("map %s: %w", path, err)
	}
	d.maps = append(d.maps, m)

	tensors, err := parse(m)
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	d.tensors = append(d.tensors, tensors...)
	return nil
}

func (d *Dir) addExcerpt(path string) error {
	e, err := ReadExcerpt(path)
	if err != nil {
		return err
	}

	tensors, err := e.tensors(path)
	if err != nil {
		return fmt.Errorf("%s: %w", path+excerptSuffix, err)
	}
	d.tensors = append(d.tensors, tensors...)
	return nil
}

// index sorts the tensors of all files by name, and builds d.byName. It returns an error if a name occurs twice.
func (d *Dir) index() error {
	slices.SortFunc(d.tensors, func(a, b Info) int { return cmp.Compare(a.Name, b.Name) })

	d.byName = make(map[string]int, len(d.tensors))
	for i, t := range d.tensors {
		if _, twice := d.byName[t.Name]; twice {
			return fmt.Errorf("tensor %q is in two files", t.Name)
		}
		d.byName[t.Name] = i
	}
	return nil
}

// Tensors returns the tensors, sorted by name. Do not change the slice.
func (d *Dir) Tensors() []Info { return d.tensors }

// Close unmaps the files.
func (d *Dir) Close() error {
	var errs []error
	for _, m := range d.maps {
		errs = append(errs, m.Unmap())
	}

	d.maps = nil
	d.tensors = nil
	d.byName = nil
	return errors.Join(errs...)
}

// Same reports whether two tensors have the same shape and the same bits, or the same
// values if their types differ.
func (d *Dir) Same(a, b string) (bool, error) {
	x, err := d.tensor(a)
	if err != nil {
		return false, err
	}
	y, err := d.tensor(b)
	if err != nil {
		return false, err
	}

	if !slices.Equal(x.Shape, y.Shape) {
		return false, nil
	}
	if err := cmp.Or(x.checkHasValues(), y.checkHasValues()); err != nil {
		return false, err
	}
	if x.DType == y.DType && x.parts == nil && y.parts == nil {
		return bytes.Equal(x.data, y.data), nil
	}

	p := make([]float32, x.Size())
	q := make([]float32, y.Size())
	if err := errors.Join(x.float32s(p), y.float32s(q)); err != nil {
		return false, err
	}
	return slices.Equal(p, q), nil
}

func (d *Dir) tensor(name string) (Info, error) {
	i, ok := d.byName[name]
	if !ok {
		return Info{}, fmt.Errorf("there is no tensor %q", name)
	}
	return d.tensors[i], nil
}

// Decode returns all tensors of a file in memory as float32, in the order of their names.
func Decode(file []byte) ([]Tensor, error) {
	infos, err := parse(file)
	if err != nil {
		return nil, err
	}

	tensors := make([]Tensor, len(infos))
	for i, t := range infos {
		tensors[i] = Tensor{Name: t.Name, Shape: t.Shape, Data: make([]float32, t.Size())}
		if err := t.float32s(tensors[i].Data); err != nil {
			return nil, err
		}
	}
	return tensors, nil
}

// Float32 converts the named tensor's values to float32, into dst. len(dst) must equal its number of elements.
func (d *Dir) Float32(name string, dst []float32) error {
	t, err := d.tensor(name)
	if err != nil {
		return err
	}
	if len(dst) != t.Size() {
		return fmt.Errorf("tensor %q has %d elements, expected %d", name, t.Size(), len(dst))
	}
	return t.float32s(dst)
}

// Float32From is like Float32 for a part of a tensor: len(dst) elements in row-major order, from the element at.
func (d *Dir) Float32From(name string, at int, dst []float32) error {
	t, err := d.tensor(name)
	if err != nil {
		return err
	}
	if at < 0 || at+len(dst) > t.Size() {
		return fmt.Errorf("tensor %q has %d elements, and no %d from element %d", name, t.Size(), len(dst), at)
	}
	return t.float32sFrom(at, dst)
}

// Row fills dst with one row of a matrix.
func (d *Dir) Row(name string, row int, dst []float32) error {
	t, err := d.tensor(name)
	if err != nil {
		return err
	}

	hasRow := len(t.Shape) == 2 && row >= 0 && row < t.Shape[0]
	if !hasRow || len(dst) != t.Shape[1] {
		return fmt.Errorf("tensor %q has shape %v, and no row %d of %d elements", name, t.Shape, row, len(dst))
	}

	if err := t.checkHasValues(); err != nil {
		return err
	}

	size := len(t.data) / t.Shape[0]
	t.data = t.data[row*size:][:size]
	return t.float32s(dst)
}

// Rows returns some rows of a matrix. If they are not all in its excerpt, the error is a *MissingError that says which to download.
func (d *Dir) Rows(name string, rows []int) ([][]float32, error) {
	t, err := d.tensor(name)
	if err != nil {
		return nil, err
	}
	if len(t.Shape) != 2 || slices.ContainsFunc(rows, func(row int) bool { return row < 0 || row >= t.Shape[0] }) {
		return nil, fmt.Errorf("tensor %q has shape %v, and lacks some of the rows", name, t.Shape)
	}

	var stored [][]byte
	size := int64(t.Shape[1]) * sizes[t.DType]
	if t.excerpt != nil {
		if stored, err = t.rowsFromExcerpt(rows, size); err != nil {
			return nil, err
		}
	} else {
		for _, row := range rows {
			stored = append(stored, t.data[int64(row)*size:][:size])
		}
	}

	values := make([][]float32, len(rows))
	for i, data := range stored {
		values[i] = make([]float32, t.Shape[1])
		if err := (Info{Name: name, DType: t.DType, data: data}).float32s(values[i]); err != nil {
			return nil, err
		}
	}
	return values, nil
}
