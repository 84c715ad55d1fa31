package data

import (
	"cmp"

	"carillon/data/schema"
	"carillon/internal/spill"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/shard"
)

// shardRow is a row of the shard, with the file and line of its examples.
type shardRow struct {
	shard.Example
	from    []string
	set     int    // i+1 if the row is from a weighted datasets[i], otherwise 0
	stratum string // the example's value in the balance_by column, or ""
}

// rowBuilder makes the rows from the tokenized examples, in the order of the data, and
// counts them.
type rowBuilder struct {
	settings tokenSettings
	report   Report
	rows     []shardRow
	streams  [2]stream // buffered plain text, indexed by trainStream and validationStream
	packer   *packer   // nil unless whole examples are packed
	tokens   spill.Keeper
	lengths  []int  // the training examples' lengths
	set      int    // shardRow.set for the rows of the current example
	stratum  string // shardRow.stratum for the rows of the current example
}

// These are the indexes of rowBuilder.streams.
const (
	trainStream = iota
	validationStream
)

// stream holds concatenated texts, cut into rows.
type stream struct {
	full [][]int32 // complete rows of sequence_len tokens
	rest []int32   // tokens that do not fill a row yet
}

func newRowBuilder(settings rowSettings, report Report) *rowBuilder {
	report.Task = settings.TaskType
	report.Method = settings.method
	report.Balance = settings.Balance
	report.Scale = cmp.Or(settings.TargetScale, settings.Input.Unit)
	report.SequenceLen = settings.SequenceLen
	report.Truncates = settings.ExcessLengthStrategy == "truncate"
	report.splits = settings.TaskType.SplitsLongTexts() && settings.ExcessLengthStrategy == ""
	report.recordLengths = recipe.LengthCounts{}
	report.CanSetSide = settings.TruncationSide == "" && recipe.Accepts(settings.TaskType, "truncation_side")
	report.MaxTargetLength = settings.MaxTargetLength
	report.MLMProbability = settings.MLMProbability

	for _, name := range settings.Labels {
		report.Labels = append(report.Labels, LabelCount{Name: name})
	}

	b := &rowBuilder{settings: settings.tokenSettings, report: report}
	if settings.SamplePacking && settings.PackingStrategy != job.Wrapped {
		b.packer = newPacker(settings.SequenceLen, &b.tokens)
	}
	return b
}

// add adds a tokenized example, or counts why it is not used.
func (b *rowBuilder) add(x schema.Example, tokenized tokenizedExample) {
	// The streams may still hold text of the previous dataset. If this example's dataset is sampled separately, with
	// its own weight, turn that text into rows now, so that no row mixes the two.
	if x.Set != b.set {
		b.flushAll()
	}

	b.set = x.Set
	b.stratum = x.Stratum

	r := &b.report
	isTooLong := tokenized.outcome == truncated || tokenized.outcome == dropped
	hasLongRows := tokenized.rowsDropped+tokenized.rowsTruncated > 0
	if isTooLong || hasLongRows {
		r.LongestLeftOut = max(r.LongestLeftOut, tokenized.fullLen)
	}
	if tokenized.outcome != unusable && !tokenized.plainText {
		r.recordLengths.Add(tokenized.neededLength())
	}
	if tokenized.onlyTarget {
		r.LongTargets++
	}
	if tokenized.sourceAndTarget {
		r.BothTruncated++
	}

	switch tokenized.outcome {
	case kept:
		// The example is counted with its rows, below.
	case dropped:
		r.Dropped++
		return
	case unusable:
		r.Unusable++
		if r.Unusable == 1 {
			r.FirstUnusable = tokenized.err.Error()
		}
		return
	case truncated:
		r.Truncated++
	}

	r.Dropped += tokenized.rowsDropped
	r.Truncated += tokenized.rowsTruncated
	if count := encoders[b.settings.TaskType].count; count != nil {
		count(r, x, tokenized)
	}

	for _, row := range tokenized.rows {
		if tokenized.plainText {
			b.addText(x, row.Tokens)
		} else {
			b.addRow(row, x.From)
		}
	}
}

// addText appends a plain text, or a chunk of a long one, to the training or validation stream, which is cut into rows of
// sequence_len tokens.
//
// With packing_strategy: wrapped, a row may span several texts. Otherwise a row holds only contiguous text, so a stream is
// flushed at the end of each text. It is also flushed when the next chunk of the text goes to the other stream, as happens
// if some chunks are held out for validation.
func (b *rowBuilder) addText(x schema.Example, tokens []int32) {
	split, otherSplit := trainStream, validationStream
	if x.Validation {
		split, otherSplit = otherSplit, split
	}

	if b.settings.PackingStrategy != job.Wrapped {
		b.flush(otherSplit, x.From)
	}

	s := &b.streams[split]
	n := b.settings.SequenceLen
	s.rest = append(s.rest, tokens...)
	for len(s.rest) >= n {
		s.full = append(s.full, b.tokens.Ints(s.rest[:n:n]))
		s.rest = s.rest[n:]
	}

	if b.settings.PackingStrategy != job.Wrapped && !x.Continued {
		b.flush(split, x.From)
	}
}

// flush turns a stream's tokens into rows, and empties it. A last row of one token is dropped: it has nothing to predict.
func (b *rowBuilder) flush(split int, from string) {
	for _, row := range append(b.streams[split].full, b.streams[split].rest) {
		if len(row) > 1 {
			b.addRow(shard.Example{Tokens: row, Validation: split == validationStream}, from)
		}
	}
	b.streams[split] = stream{}
}

func (b *rowBuilder) flushAll() {
	for split := range b.streams {
		b.flush(split, "concatenated texts")
	}
}

// addRow adds an example and counts it.
func (b *rowBuilder) addRow(x shard.Example, from string) {
	added := shardRow{Example: x, from: []string{from}, set: b.set, stratum: b.stratum}
	if b.packer != nil {
		b.packer.add(added)
	} else {
		added.Example = spillRow(&b.tokens, x)
		b.rows = append(b.rows, added)
	}

	r := &b.report
	rows := x.Rows(r.Task)
	tokens := 0
	for _, row := range rows {
		tokens += len(row.Tokens)
	}
	if x.Group != nil {
		r.GroupRows = max(r.GroupRows, len(rows))
	}

	if x.Validation {
		r.ValidationExamples++
		r.ValidationTokens += tokens
		return
	}

	r.Examples++
	r.Tokens += tokens
	r.TrainedTokens += countTrained(rows...)
	b.lengths = append(b.lengths, len(x.Tokens))
}

// finish returns all rows and the completed report.
func (b *rowBuilder) finish() ([]shardRow, Report) {
	b.flushAll()
	if b.packer != nil {
		b.rows = b.packer.finish()
	}

	r := &b.report
	for _, row := range b.rows {
		if row.Validation {
			r.Validation++
		}
	}

	r.Train = len(b.rows) - r.Validation
	r.setLengths(b.lengths)
	return b.rows, b.report
}

// countTrained returns the number of tokens with loss. In a row without labels, all tokens count.
func countTrained(rows ...shard.Example) (n int) {
	for _, x := range rows {
		if x.Labels == nil {
			n += len(x.Tokens)
		}
		for _, l := range x.Labels {
			if l != shard.Ignore {
				n++
			}
		}
	}
	return n
}
