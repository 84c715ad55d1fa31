package data

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"hash"
	"iter"
	"math"

	"carillon/data/chat"
	"carillon/data/ordered"
	"carillon/data/schema"
)

// Hashes identify the examples of a corpus. The lines that they came from do not count.
type Hashes struct {
	// Examples is the SHA-256 in hex of all examples in their order, including the validation split.
	Examples string
	// Train and Validation are such hashes of each side of the split.
	Train, Validation string

	// Files maps the path of each file to the SHA-256 in hex of its examples. These hashes do not depend on which examples
	// are marked for validation.
	Files map[string]string
}

// Hashes hashes the examples.
func (c *Corpus) Hashes(ctx context.Context) (Hashes, error) {
	return scan(ctx, c.withReplayed(), "hashing the examples", c.Len(), func(examples iter.Seq[schema.Example]) Hashes {
		all := sha256.New()
		replayed := sha256.New()
		sides := map[bool]hash.Hash{false: sha256.New(), true: sha256.New()}
		files := map[string]hash.Hash{}

		var b []byte
		count := 0
		for x := range examples {
			b = appendExample(b[:0], &x)
			sides[x.Validation].Write(b)
			count++
			if count <= c.Len() {
				all.Write(b)
			} else {
				replayed.Write(b)
			}

			file := ""
			if x.Record.File != nil {
				file = x.Record.File.Name
			}
			if files[file] == nil {
				files[file] = sha256.New()
			}

			x.Validation = false
			b = appendExample(b[:0], &x)
			files[file].Write(b)
		}

		if c.replayed != nil {
			all.Write(replayed.Sum(nil))
		}

		hashes := Hashes{
			Examples:   hex.EncodeToString(all.Sum(nil)),
			Train:      hex.EncodeToString(sides[false].Sum(nil)),
			Validation: hex.EncodeToString(sides[true].Sum(nil)),
			Files:      map[string]string{},
		}
		for file, h := range files {
			hashes.Files[file] = hex.EncodeToString(h.Sum(nil))
		}
		return hashes
	})
}

// appendExample serializes x for hashing, without its From and Record fields. Different examples give different bytes.
func appendExample(b []byte, x *schema.Example) []byte {
	for _, s := range []string{x.Type, x.Text, x.Text2, x.Prompt, x.Completion, x.Label, x.SplitKey} {
		b = appendText(b, s)
	}
	b = appendLists(b, x)

	for _, reference := range x.References {
		b = append(b, "\xffreference"...)
		b = appendText(b, reference)
	}
	if x.GraderColumns != "" {
		b = append(b, "\xffgraded"...)
		b = appendText(b, x.GraderColumns)
	}
	if x.Set != 0 || x.Stratum != "" {
		b = append(b, "\xffdrawn"...)
		b = binary.AppendUvarint(b, uint64(x.Set))
		b = appendText(b, x.Stratum)
	}

	b = binary.AppendUvarint(b, uint64(len(x.Messages)))
	for _, m := range x.Messages {
		b = appendText(b, m.Role)
		b = appendText(b, m.Content)
	}

	b = binary.LittleEndian.AppendUint64(b, math.Float64bits(x.Value))
	b = append(b, boolByte(x.Continued), boolByte(x.Validation))
	return append(b, chatDetails(x)...)
}

// appendLists appends an example's lists of tokens, words, labels or documents, if it has any.
func appendLists(b []byte, x *schema.Example) []byte {
	if len(x.TokenIDs)+len(x.TokenLabels) > 0 {
		return appendIDs(appendIDs(b, x.TokenIDs), x.TokenLabels)
	}

	// When an embedding model trains on labeled texts, Positives is filled in later, with another text of the same
	// class. That text is not part of the example's own content, so documents are hashed only if there is no label.
	hasDocuments := len(x.Positives)+len(x.Negatives) > 0 && x.Label == ""
	if !hasDocuments && len(x.Words)+len(x.Labels)+len(x.Absent) == 0 {
		return b
	}

	lists := [][]string{x.Words, x.Labels, x.Absent}
	if hasDocuments {
		lists = append(lists, x.Positives, x.Negatives)
	}

	for _, list := range lists {
		b = binary.AppendUvarint(b, uint64(len(list)))
		for _, s := range list {
			b = appendText(b, s)
		}
	}
	return b
}

// chatDetails encodes the tools, extra message fields, loss settings, rejected answer and template variables of an example as JSON.
// It returns nil if the example has none of them.
func chatDetails(x *schema.Example) []byte {
	type details struct {
		Fields ordered.Object
		Loss   chat.Loss
		NoLoss []chat.TextRange
	}

	all := make([]details, len(x.Messages))
	hasDetails := len(x.Tools) > 0
	for i, m := range x.Messages {
		all[i] = details{Fields: m.Fields, Loss: m.Loss, NoLoss: m.NoLoss}
		hasDetails = hasDetails || len(m.Fields)+len(m.NoLoss) > 0 || m.Loss != chat.LossByRole
	}

	if !hasDetails && x.Rejected == nil && x.Kwargs == "" {
		return nil
	}

	parts := []any{x.Tools, all}
	if x.Rejected != nil {
		parts = append(parts, x.Rejected)
	}
	if x.Kwargs != "" {
		parts = append(parts, string(x.Kwargs))
	}

	// The values were read from JSON or Parquet, so their types can all be marshaled.
	text, _ := json.Marshal(parts)
	return text
}

func appendIDs(b []byte, ids []int32) []byte {
	b = binary.AppendUvarint(b, uint64(len(ids)))
	for _, id := range ids {
		b = binary.LittleEndian.AppendUint32(b, uint32(id))
	}
	return b
}

func appendText(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

func boolByte(b bool) byte {
	if b {
		return 1
	}
	return 0
}
