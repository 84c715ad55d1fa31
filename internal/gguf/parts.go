package gguf

import (
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"strconv"
)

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

var partName = regexp.MustCompile(`^(.*)-\d{5}-of-(\d{5})\.gguf$`)

// Parts returns the paths of all files of a model, given any one of them. llama.cpp's gguf-split names them
// NAME-00001-of-00003.gguf and so on; a file of another name is the only one.
func Parts(path string) (all []string) {
	m := partName.FindStringSubmatch(path)
	if m == nil || m[2] == "00000" {
		return []string{path}
	}
	n, _ := strconv.Atoi(m[2]) // five digits
	for i := range n {
		all = append(all, fmt.Sprintf("%s-%05d-of-%s.gguf", m[1], i+1, m[2]))
	}
	return all
}

// openAll opens the files of a model as one: with the values of the first, and the tensors of all.
func openAll(path string) (*file, error) {
	paths := Parts(path)
	whole := &file{}
	for i, path := range paths {
		part, err := open(path)
		if errors.Is(err, os.ErrNotExist) && len(paths) > 1 {
			err = fmt.Errorf("%s: part %d of %d is missing; expected all parts in one folder", path, i+1, len(paths))
		}
		if err == nil {
			err = whole.add(part, i, len(paths))
		}
		if err != nil {
			return nil, errors.Join(err, whole.Close())
		}
	}
	if want, ok := whole.values["split.tensors.count"].(float64); ok && want != float64(len(whole.tensors)) {
		return nil, errors.Join(fmt.Errorf("%s: its parts have %d tensors, and split.tensors.count is %v; expected the parts of one model", path, len(whole.tensors), want), whole.Close())
	}
	return whole, nil
}

// add takes over the i-th of n parts, counted from 0.
func (f *file) add(part *file, i, n int) error {
	f.parts, f.tensors = append(f.parts, part.parts...), append(f.tensors, part.tensors...)
	if i == 0 {
		f.values = part.values
	}
	no, _ := part.values["split.no"].(float64)
	count, _ := part.values["split.count"].(float64) // 0 after gguf-split has merged them
	if count = max(count, 1); no != float64(i) || count != float64(n) {
		return fmt.Errorf("%s is part %v of %v, and its name says %d of %d; expected the names that llama-gguf-split gives, such as NAME-00001-of-%05.0f.gguf",
			part.parts[0].Name(), no+1, count, i+1, n, count)
	}
	return nil
}

// Close closes all parts.
func (f *file) Close() (err error) {
	for _, part := range f.parts {
		err = errors.Join(err, part.Close())
	}
	return err
}
