package shard

import (
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/edsrzf/mmap-go"

	"carillon/internal/floatbytes"
	"carillon/job/tasks"
)

// Hash is the SHA-256 of a shard file, excluding the last 32 bytes, which store it. It identifies a job's data.
type Hash [32]byte

// String returns the hash in hexadecimal.
func (h Hash) String() string { return hex.EncodeToString(h[:]) }

// Set is an open shard. It is safe for concurrent use.
type Set struct {
	header  header
	classes []class // classes that have training examples, ascending; only for tasks.OneClass without pools
	mix     mix
	data    []byte
	hash    Hash
	unmap   func() error

	steps      lastStep
	firstDraws firstDraws
	evaluated  evaluated
}

// class is the range of a class's training examples.
type class struct {
	label       int32
	first, size int
}

// Open maps the shard at path into memory and checks its version, its hash and every number
// in it. Close unmaps it.
func Open(path string) (*Set, error) { return OpenAs(path, "") }

// OpenAs opens a shard as Open does, and returns an error unless it has the given hash, in hexadecimal.
func OpenAs(path, hash string) (*Set, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("open shard: %w", err)
	}
	defer f.Close()

	s, err := mapped(f, hash)
	if err != nil {
		return nil, fmt.Errorf("shard %s: %w", path, err)
	}
	return s, nil
}

// mapped maps and checks the shard in f. The caller may close f afterwards. hash is the
// expected hash, "" for any.
func mapped(f *os.File, hash string) (*Set, error) {
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if info.Size() == 0 { // An empty file cannot be mapped.
		return nil, errors.New("empty file")
	}

	m, err := mmap.Map(f, mmap.RDONLY, 0)
	if err != nil {
		return nil, fmt.Errorf("map it into memory: %w", err)
	}

	s, err := parse(m)
	if err != nil {
		m.Unmap()
		return nil, err
	}
	if hash != "" && s.hash.String() != hash {
		m.Unmap()
		return nil, fmt.Errorf("the hash is %v, expected %s", s.hash, hash)
	}

	s.unmap = m.Unmap
	return s, nil
}

// parse checks the bytes of a shard and returns it as a Set, which refers to data.
func parse(data []byte) (*Set, error) {
	s, err := check(data)
	if err != nil {
		return nil, err
	}
	s.unmap = func() error { return nil }
	return s, nil
}

// Close unmaps the file. The Set must not be used any more.
func (s *Set) Close() error { return s.unmap() }

// Hash returns the SHA-256 that identifies the shard's content.
func (s *Set) Hash() Hash { return s.hash }

// Info returns the properties of all examples.
func (s *Set) Info() Info { return s.header.info }

// Vocab returns the size of the vocabulary that the tokens come from.
func (s *Set) Vocab() int { return s.header.info.Vocab }

// Len returns the number of training examples.
func (s *Set) Len() int { return int(s.header.train) }

// ValidationLen returns the number of validation examples, without the watched ones.
func (s *Set) ValidationLen() int { return int(s.header.validation) - s.WatchedLen() }

// WatchedLen returns the number of examples on which forgetting is measured.
func (s *Set) WatchedLen() (n int) {
	for _, count := range s.header.watched {
		n += int(count)
	}
	return n
}

// MaxLen returns the number of tokens of the longest example, validation examples
// included.
func (s *Set) MaxLen() int { return s.header.longest }

// MaxTarget returns the number of tokens of the longest target, validation examples
// included. It is 0 except for tasks.TargetTokens.
func (s *Set) MaxTarget() int { return s.header.longestTarget }

// Tokens returns the number of tokens of all examples together.
func (s *Set) Tokens() int { return int(s.header.tokens) }

// Example returns a copy of training example i, in [0, Len). The examples are sorted by pool, and for
// tasks.OneClass also by class. Apart from that, they keep the order in which they were passed to Build.
func (s *Set) Example(i int) Example { return s.copyOf(i, false) }

// Validation returns a copy of validation example i, in [0, ValidationLen), in Build's order.
func (s *Set) Validation(i int) Example { return s.copyOf(s.Len()+i, true) }

func (s *Set) copyOf(i int, validation bool) Example {
	x, _ := s.read(s.entry(i), nil)
	x.Validation = validation

	switch task := s.header.info.Task; {
	case task.HasGroups():
		_ = x.unpack() // Open has validated the group.
	case x.Labels == nil && task.Output() == tasks.NextTokens:
		x.Labels = slices.Clone(x.Tokens)
	}
	return x
}

// read copies an example from the file into buf, which it grows if necessary. It returns the example, whose slices
// alias the buffer, and the buffer for reuse. The file stores a Group in the place of the labels, and read does not
// decode it: the caller does that with Example.unpack.
func (s *Set) read(e entry, buf []int32) (x Example, words []int32) {
	n := e.tokens + e.labels + e.starts
	words = slices.Grow(buf[:0], n)[:n]
	floatbytes.Get(words, s.data[e.at:])

	return Example{
		Tokens: cut(words, 0, e.tokens),
		Labels: cut(words, e.tokens, e.labels),
		Starts: cut(words, e.tokens+e.labels, e.starts),
	}, words
}

// cut returns words[at:at+n], nil if n is 0.
func cut(words []int32, at, n int) []int32 {
	if n == 0 {
		return nil
	}
	return words[at : at+n : at+n]
}
