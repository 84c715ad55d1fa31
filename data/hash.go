package data

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"hash"
	"math"

	"carillon/data/chat"
	"carillon/internal/data/ordered"
	"carillon/internal/data/schema"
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

// appendExample appends everything except From and Record. Different examples give different bytes.
func appendExample(b []byte, x *schema.Example) []byte {
	for _, s := range []string{x.Type, x.Text, x.Text2, x.Prompt, x.Completion, x.Label, x.Group} {
		b = appendText(b, s)
	}
	b = appendLists(b, x)
	if x.GraderColumns != "" {
		b = appendText(append(b, "\xffgraded"...), x.GraderColumns)
	}
	if x.Set != 0 || x.Stratum != "" {
		b = appendText(binary.AppendUvarint(append(b, "\xffdrawn"...), uint64(x.Set)), x.Stratum)
	}
	b = binary.AppendUvarint(b, uint64(len(x.Messages)))
	for _, m := range x.Messages {
		b = appendText(appendText(b, m.Role), m.Content)
	}
	b = binary.LittleEndian.AppendUint64(b, math.Float64bits(x.Value))
	return append(append(b, boolByte(x.Continued), boolByte(x.Validation)), chatDetails(x)...)
}

// appendLists appends an example's lists of words, labels or documents, if it has any.
func appendLists(b []byte, x *schema.Example) []byte {
	lists := [][]string{x.Words, x.Labels, x.Absent}
	if len(x.Positives)+len(x.Negatives) > 0 && x.Label == "" { // the positive of a text with a class follows from the other examples
		lists = append(lists, x.Positives, x.Negatives)
	} else if len(x.Words)+len(x.Labels)+len(x.Absent) == 0 {
		return b
	}
	for _, list := range lists {
		b = binary.AppendUvarint(b, uint64(len(list)))
		for _, s := range list {
			b = appendText(b, s)
		}
	}
	return b
}

// chatDetails returns what a conversation has besides roles and texts, and a rejected answer, as JSON; nothing if there is no more.
func chatDetails(x *schema.Example) []byte {
	type details struct {
		Fields ordered.Object
		Loss   chat.Loss
		NoLoss []chat.TextRange
	}
	all := make([]details, len(x.Messages))
	some := len(x.Tools) > 0
	for i, m := range x.Messages {
		all[i] = details{Fields: m.Fields, Loss: m.Loss, NoLoss: m.NoLoss}
		some = some || len(m.Fields)+len(m.NoLoss) > 0 || m.Loss != chat.LossByRole
	}
	if x.Rejected != nil {
		text, _ := json.Marshal([]any{x.Tools, all, x.Rejected})
		return text
	}
	if !some {
		return nil
	}
	text, _ := json.Marshal([]any{x.Tools, all}) // these came from JSON or Parquet, and have no other values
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
