package shard

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"carillon/job/tasks"
)

// bytesOf returns a shard with the sample's examples.
func bytesOf(t testing.TB, s sample) []byte {
	t.Helper()
	return slices.Clone(buildAs(t, s.info, s.examples).data)
}

// withHash corrects the hash at the end, so that parse gets to the other checks.
func withHash(data []byte) []byte {
	if len(data) < hashSize {
		return data
	}
	sum := sha256.Sum256(data[:len(data)-hashSize])
	return append(slices.Clone(data[:len(data)-hashSize]), sum[:]...)
}

func TestADamagedShardIsRefused(t *testing.T) {
	for _, tt := range samples() {
		good := bytesOf(t, tt)
		for n := range good {
			if _, err := parse(good[:n]); err == nil {
				t.Fatalf("%v: the first %d of %d bytes are accepted", tt.info.Task, n, len(good))
			}

			bad := slices.Clone(good)
			bad[n] ^= 1
			_, err := parse(bad)
			if err == nil {
				t.Fatalf("%v: a shard with a change in byte %d is accepted", tt.info.Task, n)
			}
			if n >= headerSize && !strings.Contains(err.Error(), "damaged") {
				t.Fatalf("%v: byte %d changed: err = %v; want one that says the file is damaged", tt.info.Task, n, err)
			}
		}

		if _, err := parse(append(good, 0)); err == nil || !strings.Contains(err.Error(), "but the header says") {
			t.Errorf("%v: with an extra byte: err = %v", tt.info.Task, err)
		}
	}
}

func TestTheErrorNamesADamagedFile(t *testing.T) {
	good := bytesOf(t, samples()[0])
	path := filepath.Join(t.TempDir(), "cut.shard")
	for _, n := range []int{0, 100, len(good) - 1} {
		if err := os.WriteFile(path, good[:n], 0o644); err != nil {
			t.Fatal(err)
		}
		if _, err := Open(path); err == nil || !strings.Contains(err.Error(), path) {
			t.Errorf("cut after %d bytes: err = %v; want one that names the file", n, err)
		}
	}

	if _, err := Open(filepath.Join(t.TempDir(), "none")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("no such file: err = %v", err)
	}
}

func TestTheErrorNamesADamagedExample(t *testing.T) {
	data := bytesOf(t, samples()[0])
	data[wordAt(data, 0)+2] = 1
	if _, err := parse(data); err == nil ||
		!strings.Contains(err.Error(), "damaged (example 0: token 0 is 65536, outside the vocabulary of 1000)") {
		t.Errorf("err = %v; want the example and the token", err)
	}
}

// wordAt returns the byte at which a shard's word i lies.
func wordAt(data []byte, i int) int {
	n := binary.LittleEndian.Uint64(data[40:]) + binary.LittleEndian.Uint64(data[48:])
	return headerSize + entrySize*int(n) + 4*i
}

// Each case changes one number and corrects the hash.
func TestInvalidNumbersAreRefused(t *testing.T) {
	set := samples()
	texts := set[0]
	classes := set[1]
	numbers := set[2]
	targets := set[3]
	const index = headerSize

	for _, tt := range []struct {
		name string
		set  sample
		at   func(data []byte) int
		to   uint32
		want string
	}{
		{"magic", texts, at(0), 'X', "not a shard"},
		{"version", texts, at(8), 9, "format version 9; this program reads versions 2"},
		{"version 1", texts, at(8), 1, "format version 1; this program reads versions 2"},
		{"task", texts, at(12), 99, "task 99 is unknown"},
		{"vocabulary", texts, at(16), 0, "vocabulary of 0"},
		{"too small a vocabulary", texts, at(16), 5, "example 4: token 0 is 5, outside the vocabulary of 5"},
		{"classes", texts, at(20), 2, "2 classes for causal_lm"},
		{"too few classes", classes, at(20), 3, "class 3, expected 0 to 2"},
		{"blank", texts, at(24), 1000, "blank 1000"},
		{"decoder start", targets, at(28), 1000, "decoder start 1000"},
		{"longest example", texts, at(32), 8, "longest example: 8 in the header, 7 in the examples"},
		{"longest target", targets, at(36), 3, "longest target: 3 in the header, 4 in the examples"},
		{"longest target of texts", texts, at(36), 3, "longest target: 3 in the header, 0 in the examples"},
		{"count", texts, at(40), 77, "but the header says"},
		{"count beyond bounds", texts, at(44), math.MaxUint32, "the limit is 1099511627776"},
		{"no training example", texts, at(40), 0, "but the header says"},
		{"validation count", texts, at(48), 3, "but the header says"},
		{"tokens", texts, at(56), 1, "tokens: 1 in the header, 82 in the examples"},
		{"words", texts, at(64), 1, "but the header says"},
		{"end of an example", texts, at(index), math.MaxUint32, "example 0: ends at word 4294967295, expected 0 to"},
		{"end before the beginning", texts, at(index + entrySize), 0, "example 1: ends at word 0, expected 2 to"},
		{"no tokens", texts, at(index + 8), 0, "example 0: no tokens"},
		{"more tokens than words", texts, at(index + 8), 3, "example 0: 3 tokens and 1 labels in 2 words"},
		{"labels", texts, at(index + entrySize + 12), 1, "example 1: segment 2 starts at token 0, expected 1 to 1"},
		{
			"end before all words", classes, func(data []byte) int { return wordAt(data, 0) - entrySize }, 107,
			"words: 108 in the header, 107 in the examples",
		},
		{"token", texts, word(0), 1000, "example 0: token 0 is 1000"},
		{"label", texts, word(1), 1000, "example 0: label 0 is 1000, expected -100 or an id"},
		{
			"start", texts, func(data []byte) int { return wordAt(data, wordsOf(texts, 17)-1) }, 2,
			"segment 3 starts at token 2, expected 3 to 4",
		},
		{
			"first label of a segment", texts, func(data []byte) int { return wordAt(data, wordsOf(texts, 17)-2-3) }, 7,
			"label 2 is 7 at the start of segment 2",
		},
		{"class", classes, word(1), 5, "class 5, expected 0 to 4"},
		{"class out of order", classes, word(1), 4, "example 1: class 1 after class 4; classes must ascend"},
		{"value", numbers, word(1), math.Float32bits(float32(math.Inf(1))), "value +Inf, expected a finite number"},
		{"target", targets, word(1), 1000, "target token 0 is 1000"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			data := bytesOf(t, tt.set)
			binary.LittleEndian.PutUint32(data[tt.at(data):], tt.to)
			if _, err := parse(withHash(data)); err == nil || !strings.Contains(err.Error(), tt.want) {
				t.Errorf("err = %v; want %q", err, tt.want)
			}
		})
	}
}

func at(i int) func(data []byte) int   { return func([]byte) int { return i } }
func word(i int) func(data []byte) int { return func(data []byte) int { return wordAt(data, i) } }

// wordsOf counts the words of a sample's first n training examples.
func wordsOf(s sample, n int) (words int) {
	for _, x := range s.examples {
		if n > 0 && !x.Validation {
			words += len(x.Tokens) + len(x.Labels) + len(x.Starts)
			n--
		}
	}
	return words
}

func TestAShardWithoutTrainingExamplesIsRefused(t *testing.T) {
	data := bytesOf(t, samples()[2])
	n := binary.LittleEndian.Uint64(data[40:]) + binary.LittleEndian.Uint64(data[48:])
	binary.LittleEndian.PutUint64(data[40:], 0)
	binary.LittleEndian.PutUint64(data[48:], n)

	if _, err := parse(withHash(data)); !errors.Is(err, errNoExamples) {
		t.Errorf("err = %v; want %v", err, errNoExamples)
	}
}

func TestAShardOfVersion1IsRefused(t *testing.T) {
	old := append([]byte("CARSHARD\x01\x00\x00\x00"), make([]byte, 100)...)
	path := filepath.Join(t.TempDir(), "old.shard")
	if err := os.WriteFile(path, withHash(old), 0o644); err != nil {
		t.Fatal(err)
	}

	_, err := Open(path)
	if want := path + ": format version 1; this program reads versions 2 to 4: build the shard again from its data"; err == nil ||
		!strings.Contains(err.Error(), want) {
		t.Errorf("err = %v; want %q", err, want)
	}
}

func FuzzParse(f *testing.F) {
	for _, s := range samples() {
		good := bytesOf(f, s)
		f.Add(good)
		f.Add(good[:headerSize+hashSize])
	}
	f.Add(pooled(f))
	f.Add([]byte{})

	f.Fuzz(func(t *testing.T, data []byte) {
		s, err := parse(withHash(data))
		if err != nil {
			return
		}
		readAll(t, s)
	})
}

// readAll reads all examples and batches of a set: an accepted shard must be readable to its
// last word.
func readAll(t *testing.T, s *Set) {
	var b Batch
	p := Sampler{Lanes: 2, MicroBatch: 3, Buckets: []int{s.MaxLen()}, TargetLen: s.MaxTarget(), Balanced: s.Info().Task == tasks.SeqCls}
	p.setMaskingOrDropout(s.Info(), 0.5)
	if err := s.Check(p); err != nil {
		t.Fatal(err)
	}

	for i := range s.Len() {
		s.Example(i)
		s.Batch(&b, p, uint64(i), i%2)
	}
	for j := range s.EvalBatches(p, 0) {
		s.EvalBatch(&b, p, 0, j)
	}
}
