package data

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"hash"
	"iter"

	"carillon/internal/data/records"
	"carillon/shard"
)

// FileHashes returns the SHA-256 in hex of the examples that each file gives, by its path. The validation split does not
// count.
func (c *Corpus) FileHashes() map[string]string {
	hashes := map[string]hash.Hash{}
	sums := map[string]string{}
	var b []byte
	for x := range c.withReplayed {
		file := cmp.Or(x.Record.File, &records.File{}).Name
		if hashes[file] == nil {
			hashes[file] = sha256.New()
		}
		x.Validation = false
		b = appendExample(b[:0], &x)
		hashes[file].Write(b)
	}
	for file, h := range hashes {
		sums[file] = fmt.Sprintf("%x", h.Sum(nil))
	}
	return sums
}

// Rows yields each row, with the file and line of its examples.
func (t *Tokenized) Rows() iter.Seq2[shard.Example, []string] {
	return func(yield func(shard.Example, []string) bool) {
		for _, row := range t.rows {
			if !yield(row.Example, row.from) {
				return
			}
		}
	}
}
