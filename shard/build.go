package shard

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"carillon/internal/durable"
	"carillon/job/tasks"
)

var errNoExamples = errors.New("there is no training example")

// Outline describes an example without its tokens. The outlines of all examples decide where each is in the file.
type Outline struct {
	Tokens, Labels, Starts int32 // the numbers of stored values
	Class                  int32 // only for tasks.OneClass
	Pool, Dataset          int32
	Validation, Watched    bool
}

// Outline returns the example's outline, or an error if the example is invalid for info's task (see Example).
func (x *Example) Outline(info Info) (Outline, error) {
	if err := x.check(info); err != nil {
		return Outline{}, err
	}
	return x.outline(info.Task), nil
}

func (x *Example) outline(task tasks.Task) Outline {
	o := Outline{
		Tokens:     int32(len(x.Tokens)),
		Labels:     int32(x.storedLabelsLen()),
		Starts:     int32(len(x.Starts)),
		Pool:       int32(x.Pool),
		Dataset:    int32(x.Dataset),
		Validation: x.Validation,
		Watched:    x.Watched,
	}
	if task.Output() == tasks.OneClass && len(x.Labels) > 0 {
		o.Class = x.Labels[0]
	}
	return o
}

func (o Outline) words() uint64 { return uint64(o.Tokens) + uint64(o.Labels) + uint64(o.Starts) }

// sortKey defines the order of the examples in the file. Training examples come first, sorted by pool. For
// tasks.OneClass, each pool is also sorted by class. Validation examples follow, and watched ones come last, both sorted by dataset.
func (o Outline) sortKey() int64 {
	if o.Watched {
		return 1<<62 | 1<<32 | int64(o.Dataset)
	}
	if o.Validation {
		return 1<<62 | int64(o.Dataset)
	}
	return int64(o.Pool)<<32 | int64(o.Class)
}

// Index is a shard without its tokens. It predicts a job's batches before the shard is written, and can then write it.
type Index struct {
	set      *Set
	outlines []Outline
	places   []int // for each outline, the index of its example in the file
}

// NewIndex lays out a shard for examples with these outlines. It returns an error if there is no training example.
//
// pools is optional. It divides the training examples into subsets, and says how many examples each epoch draws
// from each subset.
func NewIndex(info Info, outlines []Outline, pools ...Pool) (Index, error) {
	if err := info.check(); err != nil {
		return Index{}, err
	}

	h := header{info: info, pools: pools}
	if err := h.countDatasets(outlines); err != nil {
		return Index{}, err
	}

	order := make([]int, len(outlines))
	for i, o := range outlines {
		h.add(o)
		order[i] = i
	}
	if h.train == 0 {
		return Index{}, errNoExamples
	}

	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(outlines[a].sortKey(), outlines[b].sortKey()) })
	if err := checkMembers(pools, int(h.train), func(place int) int { return int(outlines[order[place]].Pool) }); err != nil {
		return Index{}, err
	}

	s := &Set{header: h, data: slices.Grow(h.encode(), entrySize*len(order)), mix: newMix(pools)}
	places := make([]int, len(order))
	hasClassRanges := info.Task.Output() == tasks.OneClass && len(pools) == 0
	end := uint64(0)

	for place, i := range order {
		o := outlines[i]
		places[i] = place

		end += o.words()
		s.data = binary.LittleEndian.AppendUint64(s.data, end)
		s.data = binary.LittleEndian.AppendUint32(s.data, uint32(o.Tokens))
		s.data = binary.LittleEndian.AppendUint32(s.data, uint32(o.Labels))

		if hasClassRanges && !o.Validation {
			if err := s.addClass(place, o.Class); err != nil {
				return Index{}, err
			}
		}
	}
	return Index{set: s, outlines: outlines, places: places}, nil
}

// Size returns the size of the shard's file in bytes.
func (x Index) Size() int64 { return int64(x.set.header.hashAt()) + hashSize }

// Write writes the shard to path, atomically, and returns its hash. each must pass all examples to add, in the order of their
// outlines. Their pools are taken from the outlines. Only one example is in memory at a time.
func (x Index) Write(path string, each func(add func(Example) error) error) (Hash, error) {
	f, err := durable.Create(path, 0o644)
	if err != nil {
		return Hash{}, fmt.Errorf("write shard: %w", err)
	}
	defer f.Cleanup()

	hash, err := x.write(f.File, each)
	if err != nil {
		return Hash{}, fmt.Errorf("write shard %s: %w", path, err)
	}

	if err := f.Replace(); err != nil {
		return Hash{}, fmt.Errorf("write shard: %w", err)
	}
	return hash, nil
}

// write writes a shard in the layout that format.go describes, and returns its hash.
func (x Index) write(f *os.File, each func(add func(Example) error) error) (Hash, error) {
	h := &x.set.header
	out := &scatterWriter{file: f, buffer: bufio.NewWriterSize(io.NewOffsetWriter(f, 0), 1<<20)}
	out.writeAt(x.set.data, 0)

	count := 0
	var b []byte
	err := each(func(example Example) error {
		if count == len(x.outlines) {
			return fmt.Errorf("more than the %d examples of the index", count)
		}

		example.Pool = int(x.outlines[count].Pool)
		if got := example.outline(h.info.Task); got != x.outlines[count] {
			return fmt.Errorf("example %d is %+v, but %+v in the index", count, got, x.outlines[count])
		}

		b = b[:0]
		for _, words := range [][]int32{example.Tokens, example.storedLabels(), example.Starts} {
			for _, word := range words {
				b = binary.LittleEndian.AppendUint32(b, uint32(word))
			}
		}

		out.writeAt(b, int64(x.set.entry(x.places[count]).at))
		count++
		return out.err
	})
	if err != nil {
		return Hash{}, err
	}
	if count != len(x.outlines) {
		return Hash{}, fmt.Errorf("%d examples, but %d in the index", count, len(x.outlines))
	}

	out.writeAt(h.appendDatasets(appendPools(nil, h.pools)), int64(h.poolsAt()))
	if err := out.flush(); err != nil {
		return Hash{}, err
	}

	hash, err := hashStart(f, int64(h.hashAt()))
	if err != nil {
		return Hash{}, err
	}

	_, err = f.WriteAt(hash[:], int64(h.hashAt()))
	return hash, err
}

// scatterWriter writes to any offsets of a file, and combines the writes that follow each other there.
type scatterWriter struct {
	file   *os.File
	buffer *bufio.Writer
	next   int64 // the offset after the last write
	err    error // the first error
}

func (w *scatterWriter) writeAt(b []byte, offset int64) {
	if offset != w.next && w.flush() == nil {
		w.buffer.Reset(io.NewOffsetWriter(w.file, offset))
	}

	if w.err == nil {
		_, w.err = w.buffer.Write(b)
	}
	w.next = offset + int64(len(b))
}

func (w *scatterWriter) flush() error {
	if w.err == nil {
		w.err = w.buffer.Flush()
	}
	return w.err
}

// Build writes examples that are in memory as one shard, as NewIndex and Index.Write do.
func Build(path string, info Info, examples []Example, pools ...Pool) (Hash, error) {
	index, err := indexExamples(info, examples, pools)
	if err != nil {
		return Hash{}, fmt.Errorf("build shard %s: %w", path, err)
	}

	return index.Write(path, func(add func(Example) error) error {
		for _, x := range examples {
			if err := add(x); err != nil {
				return err
			}
		}
		return nil
	})
}

func indexExamples(info Info, examples []Example, pools []Pool) (_ Index, err error) {
	if err := info.check(); err != nil {
		return Index{}, err
	}

	outlines := make([]Outline, len(examples))
	for i := range examples {
		if outlines[i], err = examples[i].Outline(info); err != nil {
			return Index{}, fmt.Errorf("example %d: %w", i, err)
		}
	}
	return NewIndex(info, outlines, pools...)
}
