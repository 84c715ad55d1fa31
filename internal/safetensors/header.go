package safetensors

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"

	"carillon/internal/filesystem"
)

// DType is how the elements of a tensor are stored.
type DType string

// These are the types that Dir.Float32 reads and Write writes. A file may also contain tensors of other types, whose
// sizes are validated, but whose values cannot be converted.
const (
	F32  DType = "F32"
	F16  DType = "F16"
	BF16 DType = "BF16"
)

// Float reports whether t is F32, F16 or BF16.
func (t DType) Float() bool { return t == F32 || t == F16 || t == BF16 }

// sizes maps each type to its bytes per element.
var sizes = map[DType]int64{
	"F64": 8, F32: 4, F16: 2, BF16: 2, "F8_E4M3": 1, "F8_E5M2": 1,
	"I64": 8, "I32": 4, "I16": 2, "I8": 1, "U64": 8, "U32": 4, "U16": 2, "U8": 1, "BOOL": 1,
}

// Info describes a tensor in a file.
type Info struct {
	Name  string
	DType DType
	Shape []int

	data     []byte // the tensor's bytes in the mapped file
	offset   int64  // where they begin: in a file's data, or for an excerpt in the whole file
	verbatim bool

	// A tensor of an excerpt has these fields instead of data.
	excerpt *Excerpt
	path    string

	// A fused tensor (experts.go) has parts instead of data.
	parts       []Info
	projections []string
}

// Verbatim returns a copy of t that is marked so that WriteEach copies its stored bytes, without converting or
// checking them. The tensor's file must stay open until WriteEach has returned.
func (t Info) Verbatim() Info {
	t.verbatim = true
	return t
}

// IsVerbatim reports whether Verbatim has marked t.
func (t Info) IsVerbatim() bool { return t.verbatim }

// Size returns the number of elements.
func (t Info) Size() int {
	n := 1
	for _, d := range t.Shape {
		n *= d
	}
	return n
}

// Bytes returns the size of the tensor's data in a file.
func (t Info) Bytes() int64 { return int64(t.Size()) * sizes[t.DType] }

// A header has at most maxHeader bytes, so that parsing an untrusted one takes little memory. The
// format allows 100 MB, but 16 MiB are enough for 100,000 tensors.
const (
	maxHeader     = 16 << 20
	maxDimensions = 8
)

// entry is a tensor in the header.
type entry struct {
	DType   DType    `json:"dtype"`
	Shape   []int64  `json:"shape"`
	Offsets [2]int64 `json:"data_offsets"`
}

// parse checks a file's bytes and returns its tensors, sorted by name. Their data points into b.
func parse(b []byte) ([]Info, error) {
	if len(b) < 8 {
		return nil, fmt.Errorf("%d bytes are too few for a safetensors file", len(b))
	}

	if filesystem.IsLFSPointer(bytes.NewReader(b)) {
		return nil, filesystem.ErrLFSPointer
	}

	headerSize := binary.LittleEndian.Uint64(b)
	rest := b[8:]
	if headerSize > uint64(len(rest)) {
		return nil, fmt.Errorf("the header should have %d bytes, but the file has only %d more: it is truncated or not a safetensors file",
			headerSize, len(rest))
	}
	if headerSize > maxHeader {
		return nil, fmt.Errorf("the header has %d bytes; the limit is %d", headerSize, maxHeader)
	}

	data := rest[headerSize:]
	tensors, err := parseTensors(rest[:headerSize], int64(len(data)))
	for i, t := range tensors {
		end := t.offset + t.Bytes()
		tensors[i].data = data[t.offset:end:end]
	}
	return tensors, err
}

// parseTensors checks a header against the size of the data that follows it, and returns its tensors, sorted by name.
func parseTensors(header []byte, dataSize int64) ([]Info, error) {
	entries, err := parseHeader(header)
	if err != nil {
		return nil, fmt.Errorf("header: %w", err)
	}

	tensors := make([]Info, 0, len(entries))
	for name, e := range entries {
		t, err := e.locate(name, dataSize)
		if err != nil {
			return nil, fmt.Errorf("tensor %q: %w", name, err)
		}
		tensors = append(tensors, t)
	}

	if err := checkCoverage(entries, dataSize); err != nil {
		return nil, err
	}

	slices.SortFunc(tensors, func(a, b Info) int { return cmp.Compare(a.Name, b.Name) })
	return tensors, nil
}

// parseHeader parses the header's JSON object. It reads one key at a time in order to reject a duplicate tensor name,
// which decoding into a map would silently accept.
func parseHeader(b []byte) (map[string]entry, error) {
	d := json.NewDecoder(bytes.NewReader(b))
	if t, err := d.Token(); err != nil || t != json.Delim('{') {
		return nil, errors.Join(errors.New("expected a JSON object"), err)
	}

	entries := map[string]entry{}
	for d.More() {
		key, err := d.Token()
		if err != nil {
			return nil, err
		}

		// The assertion cannot fail: for a key that is not a string, Token would have returned an error.
		name := key.(string)
		if name == "__metadata__" {
			// The metadata is not used, and an empty struct keeps none of it in memory.
			var meta struct{}
			if err := d.Decode(&meta); err != nil {
				return nil, fmt.Errorf("__metadata__: %w", err)
			}
			continue
		}

		var e entry
		if err := d.Decode(&e); err != nil {
			return nil, fmt.Errorf("tensor %q: %w", name, err)
		}
		if _, twice := entries[name]; twice {
			return nil, fmt.Errorf("tensor %q appears twice", name)
		}
		entries[name] = e
	}

	// Read the closing brace, and check that nothing follows it.
	if _, err := d.Token(); err != nil {
		return nil, err
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return nil, errors.New("there is more after the JSON object")
	}
	return entries, nil
}

// locate checks a tensor's type, shape and offsets, given the size of the file's data.
func (e entry) locate(name string, dataSize int64) (Info, error) {
	if len(e.Shape) > maxDimensions {
		return Info{}, fmt.Errorf("%d dimensions; the limit is %d", len(e.Shape), maxDimensions)
	}
	elementSize, ok := sizes[e.DType]
	if !ok {
		return Info{}, fmt.Errorf("dtype %q is not known", e.DType)
	}

	t := Info{Name: name, DType: e.DType, Shape: make([]int, len(e.Shape))}
	size := elementSize // the tensor's bytes, once multiplied by all dimensions
	for i, d := range e.Shape {
		implausible := d < 0 || d > dataSize+1<<20
		overflows := d > 0 && size > math.MaxInt64/d/2
		if implausible || overflows {
			return Info{}, fmt.Errorf("shape %v is not valid", e.Shape)
		}
		t.Shape[i] = int(d)
		size *= d
	}

	from := e.Offsets[0]
	to := e.Offsets[1]
	if from < 0 || to < from || to > dataSize {
		return Info{}, fmt.Errorf("data_offsets [%d, %d] lie outside the %d bytes of data: the file is truncated or damaged",
			from, to, dataSize)
	}
	if to-from != size {
		return Info{}, fmt.Errorf("data_offsets [%d, %d] hold %d bytes, but %s%v needs %d", from, to, to-from, e.DType, e.Shape, size)
	}

	t.offset = from
	return t, nil
}

// checkCoverage checks that the tensors lie end to end and fill the data.
func checkCoverage(entries map[string]entry, size int64) error {
	type span struct {
		name     string
		from, to int64
	}

	var spans []span
	for name, e := range entries {
		spans = append(spans, span{name: name, from: e.Offsets[0], to: e.Offsets[1]})
	}
	slices.SortFunc(spans, func(a, b span) int {
		return cmp.Or(cmp.Compare(a.from, b.from), cmp.Compare(a.to, b.to), cmp.Compare(a.name, b.name))
	})

	var at int64
	for _, s := range spans {
		if s.from != at {
			return fmt.Errorf("tensor %q begins at byte %d of the data, expected %d: tensors overlap or leave a gap", s.name, s.from, at)
		}
		at = s.to
	}
	if at != size {
		return fmt.Errorf("the tensors fill %d bytes of data, but there are %d", at, size)
	}
	return nil
}
