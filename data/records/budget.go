package records

import (
	"encoding/json"
	"fmt"
	"io"
	"math"
	"strconv"

	"carillon/data/ordered"
	"carillon/job"
)

// A dataset is copied to the disk, so a small file must not expand to a huge one. It may expand to minBudget bytes, or to budgetRatio
// times its size if that is more. Text compresses to a tenth at best, and padded token IDs to a few thousandths.
// Only tests change these.
var (
	minBudget   int64 = 512e6
	budgetRatio int64 = 1000
)

// These sizes in bytes are counted for parts that take time and space, although they have little or no text.
const (
	minValueSize  = 4
	minRecordSize = 256
)

// budget limits the bytes that one pass over the files of a dataset produces.
type budget struct {
	allowedGB float64 // the dataset's max_expanded_gb
	fileBytes int64   // the size of the files so far; a compressed one counts as far as it has been read

	// A compressed text becomes bytes first, and records then. The limit applies to both, and not to their sum.
	decompressed int64
	produced     int64
}

// limit returns the budget in bytes.
func (b *budget) limit() int64 {
	const mostGB = math.MaxInt32 // The product must not overflow.
	return max(minBudget, budgetRatio*b.fileBytes, int64(min(b.allowedGB, mostGB)*1e9))
}

// check returns an error unless records of n more bytes fit. A reader calls it before it allocates that much.
func (b *budget) check(n int64) error {
	if n > b.limit()-b.produced {
		return b.exceeded()
	}
	return nil
}

// spend counts n bytes of records. It returns an error if they do not fit.
func (b *budget) spend(n int64) error {
	err := b.check(n)
	b.produced += n
	return err
}

// spendDecompressed counts n bytes of decompressed content. It returns an error if they do not fit.
func (b *budget) spendDecompressed(n int64) error {
	b.decompressed += n
	if b.decompressed > b.limit() {
		return b.exceeded()
	}
	return nil
}

// valuesInMemory returns how many values a file may have that is parsed as a whole, although it holds many records.
func (b *budget) valuesInMemory() int {
	const parsedValueSize = 64

	return max(maxValues, int(b.limit()/parsedValueSize))
}

func (b *budget) exceeded() error {
	const raiseBy = 10

	gb := float64(b.limit()) / 1e9
	err := fmt.Errorf("the data expands to more than %.3g GB, the limit: if that is right, raise max_expanded_gb", gb)
	return job.FixableInDataset(err, "max_expanded_gb", strconv.FormatFloat(math.Ceil(raiseBy*gb), 'f', 0, 64))
}

// open counts the size of a file that is not compressed as a whole.
func (b *budget) open(name string, size int64) {
	if _, compression := cutCompression(name); compression == "" {
		b.fileBytes += size
	}
}

// decompress returns a reader of a file's content, which fails when the budget is spent. Only the part of the file that has been
// read adds to the budget, so the time until a refusal does not grow with the file.
func (b *budget) decompress(name string, in io.Reader) (io.ReadCloser, error) {
	if _, compression := cutCompression(name); compression == "" {
		return decompress(name, in)
	}

	r, err := decompress(name, countingReader{Reader: in, n: &b.fileBytes})
	if err != nil {
		return nil, err
	}
	return &meteredReader{ReadCloser: r, name: name, budget: b}, nil
}

// countingReader adds the bytes that are read to n.
type countingReader struct {
	io.Reader
	n *int64
}

func (c countingReader) Read(p []byte) (int, error) {
	n, err := c.Reader.Read(p)
	*c.n += int64(n)
	return n, err
}

// meteredReader charges decompressed content to a budget.
type meteredReader struct {
	io.ReadCloser
	name   string
	budget *budget
}

func (m *meteredReader) Read(p []byte) (int, error) {
	n, err := m.ReadCloser.Read(p)
	if err := m.budget.spendDecompressed(int64(n)); err != nil {
		return 0, fmt.Errorf("%s: %w", m.name, err)
	}
	return n, err
}

// textSize returns the bytes that are counted for a value whose text has n bytes.
func textSize(n int) int64 { return int64(max(n, minValueSize)) }

// recordSize measures a record. Its bytes are those of its names and its values, and so roughly its length in JSON.
type recordSize struct {
	bytes  int64
	values int
}

func sizeOfRecord(r Record) (s recordSize) {
	for name, value := range r.Fields {
		s.bytes += int64(len(name))
		s.add(value)
	}
	return s
}

// add counts a value, and the values in it.
func (s *recordSize) add(value any) {
	text := 0

	switch v := value.(type) {
	case string:
		text = len(v)
	case json.Number:
		text = len(v)
	case []byte:
		text = len(v)
	case []any:
		for _, item := range v {
			s.add(item)
		}
	case ordered.Object:
		for _, f := range v {
			s.bytes += int64(len(f.Key))
			s.add(f.Value)
		}
	}

	s.bytes += textSize(text)
	s.values++
}
