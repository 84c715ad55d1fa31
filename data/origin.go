package data

import (
	"crypto/sha256"
	"fmt"
	"hash"
	"iter"

	"carillon/shard"
)

// FileHashes maps the path of each file to the hex SHA-256 of its examples. The hashes do not depend on which examples
// are marked for validation.
func (c *Corpus) FileHashes() map[string]string {
	hashes := map[string]hash.Hash{}
	var b []byte
	for x := range c.withReplayed {
		file := ""
		if x.Record.File != nil {
			file = x.Record.File.Name
		}
		if hashes[file] == nil {
			hashes[file] = sha256.New()
		}

		x.Validation = false
		b = appendExample(b[:0], &x)
		hashes[file].Write(b)
	}

	sums := map[string]string{}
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
