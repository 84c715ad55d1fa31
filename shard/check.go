package shard

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash"

	"carillon/job/tasks"
)

// unchecked returns a shard's bytes as a Set, after checking only its header and its size.
func unchecked(data []byte) (*Set, error) {
	h, err := parseHeader(data)
	if err != nil {
		return nil, err
	}
	if want := h.hashAt() + hashSize; uint64(len(data)) != want {
		return nil, fmt.Errorf("%d bytes, but the header says %d: truncated or damaged", len(data), want)
	}
	return &Set{header: h, data: data, mix: newMix(h.pools)}, nil
}

// check reads a shard's bytes once and verifies everything that Set's methods rely on.
func check(data []byte) (*Set, error) {
	set, err := unchecked(data)
	if err != nil {
		return nil, err
	}

	h := &set.header
	c := checker{set: set, seen: header{info: h.info}, sum: sha256.New()}

	// Finish the hash even if an example is invalid. If the hash is wrong too, the file was damaged after it was
	// written, and that is the more useful error to report.
	exampleErr := c.examples()
	c.hash(int(h.hashAt()))
	c.set.hash = Hash(c.sum.Sum(nil))

	if stored := data[h.hashAt():]; !bytes.Equal(c.set.hash[:], stored) {
		return nil, damaged(c.set.hash, stored, exampleErr)
	}
	return c.set, exampleErr
}

// damaged returns the error for a hash mismatch. It appends the error about an invalid example, if there is one.
func damaged(got Hash, stored []byte, exampleErr error) error {
	err := fmt.Errorf("content hash %v differs from the stored %x: damaged", got, stored)
	if exampleErr != nil {
		err = fmt.Errorf("%w (%w)", err, exampleErr)
	}
	return err
}

// hashStep is how many bytes are validated before they are added to the hash. Validation and hashing alternate in
// such small pieces so that the bytes are still in the CPU's cache when they are read the second time.
const hashStep = 64 << 10

// checker reads a shard from start to end.
type checker struct {
	set    *Set
	seen   header // totals of the examples so far
	sum    hash.Hash
	hashed int     // number of hashed bytes
	words  []int32 // buffer for the current example
}

// hash feeds the running SHA-256 with the bytes from c.hashed up to the offset end.
func (c *checker) hash(end int) {
	c.sum.Write(c.set.data[c.hashed:end])
	c.hashed = end
}

// examples validates the index and all examples, and returns the first error.
func (c *checker) examples() error {
	h := &c.set.header
	c.hash(int(h.wordsAt()))

	for i := range int(h.train + h.validation) {
		if err := c.example(i); err != nil {
			return fmt.Errorf("example %d: %w", i, err)
		}
	}
	return c.totals()
}

// example validates example i, and adds it to the running totals and the hash. For single-label classification, it
// also records the example's class, which balanced sampling needs.
func (c *checker) example(i int) error {
	if err := c.set.checkRow(i); err != nil {
		return err
	}

	var x Example
	e := c.set.entry(i)
	x, c.words = c.set.read(e, c.words)
	x.Validation = uint64(i) >= c.set.header.train
	x.Watched = i >= c.set.Len()+c.set.ValidationLen()
	c.seen.add(x.outline(c.seen.info.Task))

	if c.seen.info.Task.HasGroups() {
		if err := x.unpack(); err != nil {
			return err
		}
	}
	if err := x.check(c.seen.info); err != nil {
		return err
	}

	if end := e.at + 4*len(c.words); end-c.hashed >= hashStep {
		c.hash(end)
	}

	hasClassRanges := c.seen.info.Task.Output() == tasks.OneClass && c.set.mix.pools() == 0
	if hasClassRanges && !x.Validation {
		return c.set.addClass(i, x.Labels[0])
	}
	return nil
}

// checkRow checks the offset and the lengths that the file's index gives for example i, so that reading the example
// cannot go out of bounds.
func (s *Set) checkRow(i int) error {
	begin, row := s.row(i)
	end := binary.LittleEndian.Uint64(row)
	if end < begin || end > s.header.words {
		return fmt.Errorf("ends at word %d, expected %d to %d", end, begin, s.header.words)
	}

	tokens := binary.LittleEndian.Uint32(row[8:])
	labels := binary.LittleEndian.Uint32(row[12:])
	if uint64(tokens)+uint64(labels) > end-begin {
		return fmt.Errorf("%d tokens and %d labels in %d words", tokens, labels, end-begin)
	}
	return nil
}

// addClass records that training example i has the class label. The file stores the examples sorted by class, so
// each class is one range of indexes, and the example either extends the last range or starts a new one.
func (s *Set) addClass(i int, label int32) error {
	if n := len(s.classes); n > 0 {
		last := &s.classes[n-1]
		if last.label > label {
			return fmt.Errorf("class %d after class %d; classes must ascend", label, last.label)
		}
		if last.label == label {
			last.size++
			return nil
		}
	}

	s.classes = append(s.classes, class{label: label, first: i, size: 1})
	return nil
}

// totals compares the header's totals with the sums over the examples.
func (c *checker) totals() error {
	want := &c.set.header
	got := &c.seen

	for _, t := range []struct {
		what      string
		want, got uint64
	}{
		{"longest example", uint64(want.longest), uint64(got.longest)},
		{"longest target", uint64(want.longestTarget), uint64(got.longestTarget)},
		{"tokens", want.tokens, got.tokens},
		{"words", want.words, got.words},
	} {
		if t.want != t.got {
			return fmt.Errorf("%s: %d in the header, %d in the examples", t.what, t.want, t.got)
		}
	}

	if want.train == 0 {
		return errNoExamples
	}
	return nil
}
