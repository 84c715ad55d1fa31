package shard

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"carillon/job/tasks"
)

// A shard file has the following layout. All numbers are little-endian, and a word is 32 bits.
//
//	header   72 bytes: magic; uint32 version, task, vocabulary, classes, blank,
//	         decoder start, longest example, longest target; uint64 training
//	         examples, validation examples, tokens, words of the examples
//	index    16 bytes per example: uint64 end offset in words, uint32 number of
//	         tokens, uint32 number of labels; the remaining words are Starts
//	words    int32 values: the Tokens, Labels and Starts of each example in turn
//	pools    in versions 3 and 4, 16 bytes per pool: uint64 examples, draws
//	datasets only in version 4: uint64 examples of each validation dataset and each watched file; uint32 number of each
//	hash     SHA-256 of everything before
//
// Each example starts where the previous one ends, without padding, so the same examples always give the same
// bytes. For causal language modelling, an example may store no labels, which means that they equal its tokens.
const (
	magic        = "CARSHARD"
	version      = 2
	withPools    = 3 // the version of a shard that mixes subsets of its examples (pools) in fixed proportions
	withDatasets = 4 // the version of a shard whose validation examples are from several datasets, or watched
	headerSize   = 72
	entrySize    = 16
	hashSize     = sha256.Size
)

// maxItems limits every count in a header, so that sizes computed from a damaged header
// cannot overflow.
const maxItems = 1 << 40

// header is the content of a shard's header.
type header struct {
	info                   Info
	longest, longestTarget int
	train, validation      uint64
	tokens, words          uint64
	pools                  []Pool

	// datasets and watched divide the validation examples among the recipe's datasets and the watched files. Both are nil if all are
	// from one dataset.
	datasets, watched []uint64
}

// add adds an example to the totals.
func (h *header) add(o Outline) {
	if !o.Watched {
		h.longest = max(h.longest, int(o.Tokens))
		if h.info.Task.Output() == tasks.TargetTokens {
			h.longestTarget = max(h.longestTarget, int(o.Labels))
		}
	}

	if o.Validation {
		h.validation++
	} else {
		h.train++
	}

	h.tokens += uint64(o.Tokens)
	h.words += o.words()
}

// wordsAt, poolsAt and hashAt return the byte offsets of the words, the pools and the hash.
func (h *header) wordsAt() uint64 { return headerSize + entrySize*(h.train+h.validation) }
func (h *header) poolsAt() uint64 { return h.wordsAt() + 4*h.words }
func (h *header) hashAt() uint64 {
	return h.poolsAt() + poolSize*uint64(len(h.pools)) + h.datasetsSize()
}

func (h *header) version() uint32 {
	if h.datasets != nil {
		return withDatasets
	}
	if len(h.pools) > 0 {
		return withPools
	}
	return version
}

func (h *header) encode() []byte {
	fields := []uint32{
		h.version(),
		h.info.Task.Code(),
		uint32(h.info.Vocab),
		uint32(h.info.Classes),
		uint32(h.info.Blank),
		uint32(h.info.DecoderStart),
		uint32(h.longest),
		uint32(h.longestTarget),
	}

	b := append(make([]byte, 0, headerSize), magic...)
	for _, v := range fields {
		b = binary.LittleEndian.AppendUint32(b, v)
	}

	for _, v := range []uint64{h.train, h.validation, h.tokens, h.words} {
		b = binary.LittleEndian.AppendUint64(b, v)
	}
	return b
}

func parseHeader(b []byte) (header, error) {
	if len(b) < len(magic)+4 {
		return header{}, fmt.Errorf("%d bytes, too short for a shard", len(b))
	}
	if string(b[:8]) != magic {
		return header{}, fmt.Errorf("not a shard: it starts with %q, not with %q", b[:8], magic)
	}

	v := binary.LittleEndian.Uint32(b[8:])
	if v < version || v > withDatasets {
		return header{}, fmt.Errorf("format version %d; this program reads versions %d to %d: build the shard again from its data",
			v, version, withDatasets)
	}
	if len(b) < headerSize+hashSize {
		return header{}, fmt.Errorf("%d bytes, too short for a shard", len(b))
	}

	field := func(i int) uint32 { return binary.LittleEndian.Uint32(b[12+4*i:]) }
	task := tasks.Find(func(t tasks.Task) bool { return t.Code() == field(0) })
	if task == "" {
		return header{}, fmt.Errorf("task %d is unknown; a newer program may have written the shard", field(0))
	}

	h := header{
		info: Info{
			Task:         task,
			Vocab:        int(field(1)),
			Classes:      int(field(2)),
			Blank:        int32(field(3)),
			DecoderStart: int32(field(4)),
		},
		longest:       int(field(5)),
		longestTarget: int(field(6)),
	}

	for i, count := range []*uint64{&h.train, &h.validation, &h.tokens, &h.words} {
		*count = binary.LittleEndian.Uint64(b[40+8*i:])
		if *count > maxItems {
			return h, fmt.Errorf("the header has a count of %d; the limit is %d", *count, uint64(maxItems))
		}
	}

	if err := h.info.check(); err != nil {
		return h, err
	}
	if v == withDatasets {
		if err := h.readDatasets(b); err != nil {
			return h, err
		}
	}

	hasRoomForPools := h.hashAt()+hashSize < uint64(len(b))
	if v == withPools || (v == withDatasets && hasRoomForPools) {
		if err := h.readPools(b); err != nil {
			return h, err
		}
	}
	return h, nil
}

// entry locates an example in the file. It holds the byte offset of the example's data, and the lengths of its
// Tokens, Labels and Starts.
type entry struct{ at, tokens, labels, starts int }

// entry returns row i of the index: training examples first, then validation examples.
func (s *Set) entry(i int) entry {
	begin, row := s.row(i)
	e := entry{
		at:     int(s.header.wordsAt() + 4*begin),
		tokens: int(binary.LittleEndian.Uint32(row[8:])),
		labels: int(binary.LittleEndian.Uint32(row[12:])),
	}
	e.starts = int(binary.LittleEndian.Uint64(row)-begin) - e.tokens - e.labels
	return e
}

// row returns the offset of example i's data, in 32-bit words, and the raw bytes of its index entry.
func (s *Set) row(i int) (begin uint64, row []byte) {
	at := headerSize + entrySize*i
	if i > 0 {
		begin = binary.LittleEndian.Uint64(s.data[at-entrySize:])
	}
	return begin, s.data[at : at+entrySize]
}
