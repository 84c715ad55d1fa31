package data

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"hash"
	"math"

	"carillon/data/chat"
	"carillon/data/ordered"
	"carillon/data/schema"
)

// Hash returns the hash of all examples in their order, including the validation split. The
// files and lines that they came from do not count.
func (c *Corpus) Hash() [sha256.Size]byte {
	h := c.examples.hash()
	if c.replayed != nil {
		h.Write(c.replayed.hash().Sum(nil))
	}
	return [sha256.Size]byte(h.Sum(nil))
}

func (s exampleSet) hash() hash.Hash {
	h := sha256.New()
	var b []byte
	for i := range s {
		b = appendExample(b[:0], &s[i])
		h.Write(b)
	}
	return h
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

// appendLists appends an example's lists of words, labels or documents, if it has any.
func appendLists(b []byte, x *schema.Example) []byte {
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

// chatDetails encodes the tools, extra message fields, loss settings and rejected answer of an example as JSON. It
// returns nil if the example has none of them.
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

	// The values were read from JSON or Parquet, so their types can all be marshaled.
	if x.Rejected != nil {
		text, _ := json.Marshal([]any{x.Tools, all, x.Rejected})
		return text
	}
	if !hasDetails {
		return nil
	}
	text, _ := json.Marshal([]any{x.Tools, all})
	return text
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
