package safetensors

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"carillon/internal/bounded"
	"carillon/internal/durable"
)

// An Excerpt stands in for a file that has not been downloaded. It has the file's header, and perhaps some rows of a tensor, which is
// enough to plan a job. OpenDir uses it if the file itself is missing.
type Excerpt struct {
	Size   int64  `json:"size"`   // of the whole file, in bytes
	SHA256 string `json:"sha256"` // of the whole file, in hex
	Parts  []Part `json:"parts"`  // the first one is the header, with the 8 bytes of its length

	Checksum string `json:"checksum"` // of the other fields; Write sets it
}

// IsIntact reports whether the excerpt is as it was written.
func (e Excerpt) IsIntact() bool { return e.Checksum == e.checksum() }

func (e Excerpt) checksum() string {
	h := sha256.New()
	fmt.Fprintln(h, e.Size, e.SHA256)
	for _, p := range e.Parts {
		fmt.Fprintln(h, p.Offset, len(p.Data))
		h.Write(p.Data)
	}
	return hex.EncodeToString(h.Sum(nil))
}

// Part is a range of a file's bytes.
type Part struct {
	Offset int64  `json:"offset"`
	Data   []byte `json:"data"`
}

// excerptSuffix is appended to a file's name to name its excerpt.
const excerptSuffix = ".excerpt"

// maxExcerpt limits the file of an excerpt, in bytes.
const maxExcerpt = 1 << 30

// ReadExcerpt reads the excerpt of the file at path. The error is fs.ErrNotExist if there is none.
func ReadExcerpt(path string) (e Excerpt, err error) {
	err = bounded.ReadJSON(path+excerptSuffix, maxExcerpt, &e)
	return e, err
}

// Write makes e the excerpt of the file at path. It fails if the header is invalid.
func (e Excerpt) Write(path string) error {
	if _, err := e.tensors(path); err != nil {
		return err
	}

	e.Checksum = e.checksum()
	text, err := json.Marshal(e)
	if err != nil {
		return err
	}
	return durable.WriteFile(path+excerptSuffix, text, 0o644)
}

// HeaderSize returns the size of a file's header with its length, given at least the file's first 8 bytes.
func HeaderSize(start []byte) (int64, error) {
	if len(start) < 8 {
		return 0, fmt.Errorf("%d bytes are too few for a safetensors file", len(start))
	}

	size := binary.LittleEndian.Uint64(start)
	if size > maxHeader {
		return 0, fmt.Errorf("the header has %d bytes; the limit is %d", size, maxHeader)
	}
	return 8 + int64(size), nil
}

// tensors checks the header, and returns the tensors of the file at path.
func (e *Excerpt) tensors(path string) ([]Info, error) {
	if len(e.Parts) == 0 || e.Parts[0].Offset != 0 {
		return nil, errors.New("the excerpt has no header")
	}

	header := e.Parts[0].Data
	size, err := HeaderSize(header)
	if err != nil {
		return nil, err
	}
	if size != int64(len(header)) || size > e.Size {
		return nil, fmt.Errorf("the header should have %d bytes, but has %d, in a file of %d", size, len(header), e.Size)
	}

	tensors, err := parseTensors(header[8:], e.Size-size)
	for i := range tensors {
		tensors[i].offset += size
		tensors[i].excerpt = e
		tensors[i].path = path
	}
	return tensors, err
}

// bytes returns a range of the file, or nil if no part has all of it.
func (e *Excerpt) bytes(offset, size int64) []byte {
	for _, p := range e.Parts {
		if from := offset - p.Offset; p.Offset >= 0 && from >= 0 && from <= int64(len(p.Data))-size {
			return p.Data[from : from+size]
		}
	}
	return nil
}

// Span locates bytes in a file.
type Span struct{ Offset, Size int64 }

// MissingError is returned for values that an excerpt lacks.
type MissingError struct {
	Path   string // of the file that the excerpt stands for
	Tensor string
	Spans  []Span // the missing rows, ascending; nil if the whole tensor is needed
}

func (e *MissingError) Error() string {
	return fmt.Sprintf("the values of tensor %s in %s have not been downloaded", e.Tensor, filepath.Base(e.Path))
}

// checkHasValues returns a *MissingError if t is from an excerpt.
func (t Info) checkHasValues() error {
	if t.excerpt != nil {
		return &MissingError{Path: t.path, Tensor: t.Name}
	}
	return nil
}

// rowsFromExcerpt returns the bytes of some rows of a matrix, each of which has size bytes.
func (t Info) rowsFromExcerpt(rows []int, size int64) ([][]byte, error) {
	var found [][]byte
	var missing []int
	for _, row := range rows {
		b := t.excerpt.bytes(t.offset+int64(row)*size, size)
		found = append(found, b)
		if b == nil {
			missing = append(missing, row)
		}
	}
	if missing == nil {
		return found, nil
	}

	slices.Sort(missing)
	err := &MissingError{Path: t.path, Tensor: t.Name}
	for _, row := range slices.Compact(missing) {
		offset := t.offset + int64(row)*size
		if n := len(err.Spans); n > 0 && err.Spans[n-1].Offset+err.Spans[n-1].Size == offset {
			err.Spans[n-1].Size += size
		} else {
			err.Spans = append(err.Spans, Span{Offset: offset, Size: size})
		}
	}
	return nil, err
}

// HasExcerpt reports whether the file at path has an excerpt.
func HasExcerpt(path string) bool {
	_, err := os.Stat(path + excerptSuffix)
	return err == nil
}

// MissingBytes returns the size of the weight files of which dir has only excerpts.
func MissingBytes(dir string) (size int64) {
	names, _, _ := weightFiles(dir) // Whatever opens the weights reports a damaged index or excerpt.
	for _, name := range names {
		path := filepath.Join(dir, name)
		if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
			e, _ := ReadExcerpt(path)
			size += e.Size
		}
	}
	return size
}
