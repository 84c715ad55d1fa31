package feature

import (
	"bufio"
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
)

// A cache file contains a record for each text, followed by the SHA-256 of all records (run/FORMAT.md). A record is
// a header, with the textID and the number of values, followed by the float32 values.
const (
	extension  = ".features"
	headerSize = len(textID{}) + 4
)

// addText appends the vectors of a text to a file.
type addText func(id textID, vectors []float32) error

// writeFile creates a cache file atomically. The callback fill supplies the records.
func writeFile(path string, fill func(addText) error) error {
	if err := durable.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}

	f, err := durable.Create(path, 0o644)
	if err != nil {
		return err
	}
	defer f.Cleanup()

	hash := sha256.New()
	w := bufio.NewWriter(io.MultiWriter(f, hash))
	err = fill(func(id textID, vectors []float32) error {
		if i := slices.IndexFunc(vectors, isNotFinite); i >= 0 {
			return fmt.Errorf("the base model gives a vector with %v; expected finite numbers", vectors[i])
		}
		header := binary.LittleEndian.AppendUint32(id[:], uint32(len(vectors)))
		_, err := w.Write(append(header, floatbytes.Of(vectors)...))
		return err
	})
	if err != nil {
		return err
	}

	if err := w.Flush(); err != nil {
		return err
	}
	if _, err := f.Write(hash.Sum(nil)); err != nil {
		return err
	}
	return f.Replace()
}

func isNotFinite(x float32) bool {
	return math.IsNaN(float64(x)) || math.IsInf(float64(x), 0)
}

// read maps a cache file into memory, and takes from it the vectors that e.Texts still lacks. To save time, it verifies
// the file's hash only if the file contains such a vector. It removes a damaged file.
func (e *Encoded) read(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()

	file, err := mmap.Map(f, mmap.RDONLY, 0)
	if err != nil {
		return fmt.Errorf("map %s into memory: %w", path, err)
	}

	end := max(0, len(file)-sha256.Size)
	records, hash := file[:end], file[end:]
	texts, wellFormed := parseTexts(records)

	var found []int
	for i, id := range e.ids {
		if e.Texts[i] == nil && texts[id] != nil {
			found = append(found, i)
		}
	}

	hasWrongHash := found != nil && sha256.Sum256(records) != [sha256.Size]byte(hash)
	if !wellFormed || hasWrongHash {
		return errors.Join(fmt.Errorf("%s is damaged", path), file.Unmap(), os.Remove(path))
	}
	if found == nil {
		return file.Unmap()
	}

	for _, i := range found {
		e.Texts[i] = texts[e.ids[i]]
	}
	e.files = append(e.files, file)
	return nil
}

// parseTexts parses the records of a cache file, without the trailing hash. ok is false if a record is empty or truncated.
func parseTexts(data []byte) (texts map[textID][]float32, ok bool) {
	texts = map[textID][]float32{}
	for len(data) >= headerSize {
		id := textID(data)
		size := 4 * int(binary.LittleEndian.Uint32(data[len(id):]))
		data = data[headerSize:]
		if size == 0 || size > len(data) {
			return nil, false
		}

		texts[id] = floatbytes.Numbers[float32](data[:size])
		data = data[size:]
	}
	return texts, len(data) == 0
}
