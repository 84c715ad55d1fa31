package shard

import (
	"crypto/sha256"
	"fmt"
	"io"
	"os"

	"github.com/edsrzf/mmap-go"
)

// Summary is what a shard says about itself.
type Summary struct {
	Hash          Hash
	Size          int64 // in bytes
	EpochLen      int   // as Set.EpochLen
	ValidationLen int
}

// Summarize reads only the start and the end of a shard, so it does not notice damage between them.
func Summarize(f *os.File) (Summary, error) {
	data, err := mmap.Map(f, mmap.RDONLY, 0)
	if err != nil {
		return Summary{}, fmt.Errorf("map it into memory: %w", err)
	}
	defer data.Unmap()

	s, err := unchecked(data)
	if err != nil {
		return Summary{}, err
	}
	return Summary{
		Hash:          Hash(data[s.header.hashAt():]),
		Size:          int64(len(data)),
		EpochLen:      s.EpochLen(),
		ValidationLen: s.ValidationLen(),
	}, nil
}

// Verify summarizes the shard at path, and returns an error unless its bytes have the hash that it ends with. Unlike Open, it does not
// check the examples, and needs little memory.
func Verify(path string) (Summary, error) {
	f, err := os.Open(path)
	if err != nil {
		return Summary{}, err
	}
	defer f.Close()

	summary, err := Summarize(f)
	if err != nil {
		return summary, fmt.Errorf("shard %s: %w", path, err)
	}

	hash, err := hashStart(f, summary.Size-hashSize)
	if err == nil && hash != summary.Hash {
		return summary, fmt.Errorf("shard %s: %w", path, damaged(hash, summary.Hash[:], nil))
	}
	return summary, err
}

// hashStart hashes the first n bytes of a file.
func hashStart(f *os.File, n int64) (Hash, error) {
	sum := sha256.New()
	_, err := io.CopyBuffer(sum, io.NewSectionReader(f, 0, n), make([]byte, min(n, 1<<20)))
	return Hash(sum.Sum(nil)), err
}
