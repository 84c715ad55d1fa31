package shard

import (
	"bufio"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	"carillon/internal/durable"
	"carillon/job/tasks"
)

var errNoExamples = errors.New("there is no training example")

// Build writes the examples as one shard to path, atomically, and returns its hash. The same
// examples in the same order give the same bytes. It returns an error if an example is invalid
// for info's task (see Example), or if there is no training example.
//
// pools is optional. It divides the training examples into subsets, and says how many examples each epoch draws
// from each subset.
func Build(path string, info Info, examples []Example, pools ...Pool) (Hash, error) {
	h, order, err := prepare(info, examples, pools)
	if err != nil {
		return Hash{}, fmt.Errorf("build shard %s: %w", path, err)
	}

	f, err := durable.Create(path, 0o644)
	if err != nil {
		return Hash{}, fmt.Errorf("build shard: %w", err)
	}
	defer f.Cleanup()

	hash, err := write(f, h, order)
	if err != nil {
		return Hash{}, fmt.Errorf("write shard %s: %w", path, err)
	}

	if err := f.Replace(); err != nil {
		return Hash{}, fmt.Errorf("write shard: %w", err)
	}
	return hash, nil
}

// prepare checks and counts the examples, and sorts them into the file's order.
func prepare(info Info, examples []Example, pools []Pool) (header, []*Example, error) {
	h := header{info: info, pools: pools}
	if err := info.check(); err != nil {
		return h, nil, err
	}

	order := make([]*Example, len(examples))
	for i := range examples {
		x := &examples[i]
		if err := x.check(info); err != nil {
			return h, nil, fmt.Errorf("example %d: %w", i, err)
		}
		h.add(x)
		order[i] = x
	}
	if h.train == 0 {
		return h, nil, errNoExamples
	}

	slices.SortStableFunc(order, func(a, b *Example) int {
		return cmp.Compare(a.sortKey(info.Task), b.sortKey(info.Task))
	})
	return h, order, checkMembers(pools, order[:h.train])
}

// sortKey defines the order of the examples in the file. Training examples come first, sorted by pool. For
// tasks.OneClass, each pool is also sorted by class. Validation examples come last.
func (x *Example) sortKey(task tasks.Task) int64 {
	switch {
	case x.Validation:
		return 1 << 62
	case task.Output() == tasks.OneClass:
		return int64(x.Pool)<<32 | int64(x.Labels[0])
	}
	return int64(x.Pool) << 32
}

// write writes a shard in the layout that format.go describes, and returns its hash.
func write(w io.Writer, h header, order []*Example) (Hash, error) {
	sum := sha256.New()
	b := bufio.NewWriterSize(io.MultiWriter(w, sum), 1<<20)

	// Flush reports the first error of all writes.
	b.Write(appendIndex(h.encode(), order))
	for _, x := range order {
		for _, words := range [][]int32{x.Tokens, x.storedLabels(), x.Starts} {
			writeInts(b, words)
		}
	}
	b.Write(appendPools(nil, h.pools))
	if err := b.Flush(); err != nil {
		return Hash{}, err
	}

	hash := Hash(sum.Sum(nil))
	_, err := w.Write(hash[:])
	return hash, err
}

// appendIndex appends the index, which has a row for each example.
func appendIndex(b []byte, order []*Example) []byte {
	b = slices.Grow(b, entrySize*len(order))
	end := uint64(0)
	for _, x := range order {
		end += uint64(len(x.Tokens) + x.storedLabelsLen() + len(x.Starts))
		b = x.appendRow(b, end)
	}
	return b
}

// appendRow appends the example's index entry to b. end is the offset at which its data ends, in 32-bit words.
func (x *Example) appendRow(b []byte, end uint64) []byte {
	b = binary.LittleEndian.AppendUint64(b, end)
	b = binary.LittleEndian.AppendUint32(b, uint32(len(x.Tokens)))
	return binary.LittleEndian.AppendUint32(b, uint32(x.storedLabelsLen()))
}

func writeInts(b *bufio.Writer, values []int32) {
	for _, v := range values {
		b.Write(binary.LittleEndian.AppendUint32(b.AvailableBuffer(), uint32(v)))
	}
}
