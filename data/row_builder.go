package data

import (
	"carillon/job"
	"carillon/shard"
)

// shardRow is a row of the shard, with the examples that it is from.
type shardRow struct {
	shard.Example
	from    []int  // indexes of the examples; nil for a row of concatenated texts
	set     int    // i+1 if the row is from a weighted datasets[i], otherwise 0
	stratum string // the example's value in the balance_by column, or ""
}

// rowBuilder makes rows from tokenized examples, which it gets in the order of the data. It holds only the rows that are not
// complete yet.
type rowBuilder struct {
	length  int  // sequence_len
	wrapped bool // a row may span several texts

	onExample func(shard.Example) // called for each row before it is packed; may be nil
	emit      func(shardRow)

	streams [2][]int32 // plain text that does not fill a row yet, indexed by trainStream and validationStream
	packer  *packer    // nil unless whole examples are packed

	set     int    // shardRow.set for the rows of the current example
	stratum string // shardRow.stratum for the rows of the current example
	dataset int    // the position of its dataset in the recipe
}

// These are the indexes of rowBuilder.streams.
const (
	trainStream = iota
	validationStream
)

// packing says how examples become rows.
type packing struct {
	length   int // sequence_len
	packed   bool
	strategy string
}

func (s tokenSettings) packing() packing {
	return packing{length: s.SequenceLen, packed: s.SamplePacking, strategy: s.PackingStrategy}
}

func newRowBuilder(p packing, emit func(shardRow)) *rowBuilder {
	b := &rowBuilder{length: p.length, wrapped: p.strategy == job.Wrapped, emit: emit}
	if p.packed && !b.wrapped {
		b.packer = newPacker(p.length, emit)
	}
	return b
}

// add adds the rows of example i.
func (b *rowBuilder) add(i int, e entry, tokenized tokenizedExample) {
	// The streams may still hold text of the previous dataset. If this example's dataset is sampled separately, with
	// its own weight, turn that text into rows now, so that no row mixes the two.
	if e.Set != b.set {
		b.flushAll()
	}

	// Each dataset has its own validation loss.
	if e.origin.index != b.dataset {
		b.flush(validationStream, nil)
	}

	b.dataset = e.origin.index
	b.set = e.Set
	b.stratum = e.Stratum

	for _, row := range tokenized.rows {
		if tokenized.plainText {
			b.addText(i, e, row.Tokens)
		} else {
			b.addRow(row, []int{i})
		}
	}
}

// addText appends a plain text, or a chunk of a long one, to the training or validation stream, which is cut into rows of
// sequence_len tokens.
//
// With packing_strategy: wrapped, a row may span several texts. Otherwise a row holds only contiguous text, so a stream is
// flushed at the end of each text. It is also flushed when the next chunk of the text goes to the other stream, as happens
// if some chunks are held out for validation.
func (b *rowBuilder) addText(i int, e entry, tokens []int32) {
	split, otherSplit := trainStream, validationStream
	if e.Validation {
		split, otherSplit = otherSplit, split
	}

	var from []int
	if !b.wrapped {
		from = []int{i}
		b.flush(otherSplit, []int{i - 1})
	}

	rest := append(b.streams[split], tokens...)
	for len(rest) >= b.length {
		b.addRow(shard.Example{Tokens: rest[:b.length:b.length], Validation: e.Validation}, from)
		rest = rest[b.length:]
	}
	b.streams[split] = rest

	if !b.wrapped && !e.Continued {
		b.flush(split, from)
	}
}

// flush turns a stream's tokens into a row, and empties it. A single token is dropped: it has nothing to predict.
func (b *rowBuilder) flush(split int, from []int) {
	if rest := b.streams[split]; len(rest) > 1 {
		b.addRow(shard.Example{Tokens: rest, Validation: split == validationStream}, from)
	}
	b.streams[split] = nil
}

func (b *rowBuilder) flushAll() {
	for split := range b.streams {
		b.flush(split, nil)
	}
}

func (b *rowBuilder) addRow(x shard.Example, from []int) {
	if x.Validation {
		x.Dataset = b.dataset
	}
	if b.onExample != nil {
		b.onExample(x)
	}

	row := shardRow{Example: x, from: from, set: b.set, stratum: b.stratum}
	if b.packer != nil {
		b.packer.add(row)
	} else {
		b.emit(row)
	}
}

// finish emits the remaining rows.
func (b *rowBuilder) finish() {
	b.flushAll()
	if b.packer != nil {
		b.packer.finish()
	}
}
