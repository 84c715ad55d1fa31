package feature

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"

	"github.com/edsrzf/mmap-go"

	"carillon/internal/durable"
	"carillon/internal/floatbytes"
	"carillon/model/feature/linear"
)

// Vectors are rows of float32 in a mapped file, which ends with their SHA-256.
type Vectors struct {
	file  mmap.MMap
	n     int
	width int
}

var _ linear.Rows = (*Vectors)(nil)

// examplesInBlock is the number of examples that are sorted by length and encoded together.
const examplesInBlock = 512

// writeVectors writes the vectors of all examples to path, atomically.
func writeVectors(path string, examples int, compute func(from, to int) ([]float32, error)) error {
	if err := durable.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	f, err := durable.Create(path, 0o644)
	if err != nil {
		return err
	}
	defer f.Cleanup()
	hash := sha256.New()
	for from := 0; from < examples; from += examplesInBlock {
		to := min(from+examplesInBlock, examples)
		vectors, err := compute(from, to)
		if err != nil {
			return err
		}
		if i := slices.IndexFunc(vectors, func(x float32) bool { return x-x != 0 }); i >= 0 {
			return fmt.Errorf("a vector of the examples %d to %d has %v; expected finite numbers", from, to-1, vectors[i])
		}
		if err := binary.Write(io.MultiWriter(f, hash), binary.LittleEndian, vectors); err != nil {
			return err
		}
	}
	if _, err := f.Write(hash.Sum(nil)); err != nil {
		return err
	}
	return f.Replace()
}

// openVectors maps a file of n vectors, and checks its hash.
func openVectors(path string, n, width int) (*Vectors, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	file, err := mmap.Map(f, mmap.RDONLY, 0)
	if err != nil {
		return nil, fmt.Errorf("map %s into memory: %w", path, err)
	}
	if size := 4 * n * width; len(file) != size+sha256.Size || sha256.Sum256(file[:size]) != [sha256.Size]byte(file[size:]) {
		return nil, errors.Join(fmt.Errorf("%s is damaged", path), file.Unmap())
	}
	return &Vectors{file, n, width}, nil
}

// Close unmaps the file.
func (r *Vectors) Close() error { return r.file.Unmap() }

// Len returns the number of rows.
func (r *Vectors) Len() int { return r.n }

// Width returns the length of a row.
func (r *Vectors) Width() int { return r.width }

// bytes returns row i as it is in the file.
func (r *Vectors) bytes(i int) []byte { return r.file[4*i*r.width:][:4*r.width] }

// Dot returns the dot product of row i and w. It has four partial sums, for speed.
func (r *Vectors) Dot(i int, w []float64) float64 {
	data := r.bytes(i)
	var s [4]float64
	j := 0
	for ; j+4 <= len(w); j += 4 {
		d, v := data[4*j:4*j+16], w[j:j+4]
		s[0] += v[0] * decodeFloat(d)
		s[1] += v[1] * decodeFloat(d[4:])
		s[2] += v[2] * decodeFloat(d[8:])
		s[3] += v[3] * decodeFloat(d[12:])
	}
	for ; j < len(w); j++ {
		s[0] += w[j] * decodeFloat(data[4*j:])
	}
	return s[0] + s[1] + (s[2] + s[3])
}

// Add adds x times row i to w.
func (r *Vectors) Add(i int, x float64, w []float64) {
	data := r.bytes(i)
	for j := range w {
		w[j] += x * decodeFloat(data[4*j:])
	}
}

// copy fills dst with row i.
func (r *Vectors) copy(i int, dst []float32) {
	floatbytes.Get(dst, r.bytes(i))
}

// decodeFloat decodes the first number in data.
func decodeFloat(data []byte) float64 {
	return float64(math.Float32frombits(binary.LittleEndian.Uint32(data)))
}
