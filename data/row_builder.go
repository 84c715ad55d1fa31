package data

import (
	"slices"
	"strings"

	"carillon/data/chat"
	"carillon/data/schema"
	"carillon/internal/spill"
	"carillon/job"
	"carillon/shard"
)

// shardRow is a row of the shard, with the file and line of its examples.
type shardRow struct {
	shard.Example
	from  []string
	set   int // Set and Stratum of its examples
	group string
}

// rowBuilder makes the rows from the tokenized examples, in the order of the data, and
// counts them.
type rowBuilder struct {
	spec    job.Spec
	report  Report
	rows    []shardRow
	streams [2]stream // concatenated training texts, and validation texts
	packer  *packer   // nil: a row has one example
	tokens  spill.Keeper
	lengths []int // the training examples' lengths
	set     int   // Set and Stratum of the current example
	group   string
}

// stream is texts that follow each other, cut into rows.
type stream struct {
	full [][]int32 // rows of sequence_len
	rest []int32
}

func newRowBuilder(spec job.Spec, report Report) *rowBuilder {
	report.Task = spec.TaskType
	report.Method = spec.Method
	report.Balance = spec.Balance
	report.Scale = spec.TargetScale
	report.SequenceLen = spec.SequenceLen
	report.Truncates = spec.ExcessLengthStrategy == "truncate"
	report.MaxTargetLength = spec.MaxTargetLength
	report.MLMProbability = spec.MLMProbability
	for _, name := range spec.Labels {
		report.Labels = append(report.Labels, LabelCount{Name: name})
	}
	b := &rowBuilder{spec: spec, report: report}
	if spec.SamplePacking && spec.PackingStrategy != job.Wrapped {
		b.packer = newPacker(spec.SequenceLen, &b.tokens)
	}
	return b
}

// add adds a tokenized example, or counts why it is not used.
func (b *rowBuilder) add(x schema.Example, tokenized tokenizedExample) {
	if x.Set != b.set { // a row belongs to one set
		b.flushAll()
	}
	b.set, b.group = x.Set, x.Stratum
	r := &b.report
	if tokenized.outcome == truncated || tokenized.outcome == dropped || tokenized.chunksDropped+tokenized.chunksTruncated > 0 {
		r.LongestLeftOut = max(r.LongestLeftOut, tokenized.fullLen)
	}
	if tokenized.onlyTarget {
		r.LongTargets++
	}
	switch {
	case tokenized.outcome == dropped:
		r.Dropped++
		return
	case tokenized.outcome == unusable:
		if r.Unusable++; r.Unusable == 1 {
			r.FirstUnusable = tokenized.err.Error()
		}
		return
	case tokenized.outcome == truncated:
		r.Truncated++
	}
	switch {
	case len(tokenized.chunks) > 0 || b.spec.TaskType.Output() == job.MaskedTokens:
		if len(x.Messages) > 0 {
			r.SplitChats++
			r.Dropped += tokenized.chunksDropped
			r.Truncated += tokenized.chunksTruncated
			b.countLabels(x, nil)
		}
		if x.Type == schema.TypeTokenCls && len(tokenized.chunks) > 1 {
			r.Divided++
		}
		b.addChunks(x, tokenized.chunks)
		return
	case x.Type == schema.TypeText:
		b.addText(x, tokenized.Tokens)
		return
	}
	b.countLabels(x, tokenized.Labels)
	b.addRow(tokenized.Example, x.From)
}

// countLabels counts classes, values and empty completions.
func (b *rowBuilder) countLabels(x schema.Example, labels []int32) {
	r := &b.report
	switch {
	case r.Task.HasClasses():
		r.countClasses(labels, x.Validation)
	case x.Validation:
	case x.Type == schema.TypeRegression:
		if r.Examples == 0 {
			r.MinValue, r.MaxValue = x.Value, x.Value
		}
		r.MinValue = min(r.MinValue, x.Value)
		r.MaxValue = max(r.MaxValue, x.Value)
		r.ValueSum += x.Value
	case len(x.Messages) == 0 && strings.TrimSpace(x.Completion) == "", slices.ContainsFunc(x.Messages, func(m chat.Message) bool { return m.HasLoss() && m.IsEmpty() }):
		r.EmptyCompletions++
	}
}

// countClasses counts the labels of a row.
func (r *Report) countClasses(labels []int32, validation bool) {
	if len(labels) == 0 && !validation {
		r.WithoutLabels++
	}
	for _, class := range labels {
		switch {
		case class == shard.Ignore:
		case validation:
			r.Labels[class].Validation++
		default:
			r.Labels[class].Train++
		}
	}
}

// addText appends a text to the stream of its split. A complete text becomes an example at
// once, unless packing_strategy joins all texts. So does the text before or after a validation piece.
func (b *rowBuilder) addText(x schema.Example, tokens []int32) {
	split := 0
	if x.Validation {
		split = 1
		b.report.ValidationTextBytes += len(x.Text)
	} else {
		b.report.TextBytes += len(x.Text)
	}
	if b.spec.PackingStrategy != job.Wrapped {
		b.flush(1-split, x.From)
	}
	s, n := &b.streams[split], b.spec.SequenceLen
	for s.rest = append(s.rest, tokens...); len(s.rest) >= n; s.rest = s.rest[n:] {
		s.full = append(s.full, b.tokens.Ints(s.rest[:n:n]))
	}
	if b.spec.PackingStrategy != job.Wrapped && !x.Continued {
		b.flush(split, x.From)
	}
}

// addChunks adds the examples of one text for masked_lm or token_cls, or of one conversation.
func (b *rowBuilder) addChunks(x schema.Example, chunks []shard.Example) {
	for _, chunk := range chunks {
		if x.Type == schema.TypeTokenCls {
			b.countLabels(x, chunk.Labels)
		}
		b.addRow(chunk, x.From)
	}
}

// flush adds the rows of a stream. It drops a last row of one token, which has no loss.
func (b *rowBuilder) flush(split int, from string) {
	for _, row := range append(b.streams[split].full, b.streams[split].rest) {
		if len(row) > 1 {
			b.addRow(shard.Example{Tokens: row, Validation: split == 1}, from)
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
	if b.packer != nil {
		b.packer.add(shardRow{x, []string{from}, b.set, b.group})
	} else {
		b.rows = append(b.rows, shardRow{spillRow(&b.tokens, x), []string{from}, b.set, b.group})
	}
	r := &b.report
	if r.Task.Output() == job.TargetTokens {
		r.LongestTarget = max(r.LongestTarget, len(x.Labels))
	}
	if r.Task.Output() == job.TargetTokens || r.Task.Output() == job.NextTokens {
		r.LongestAnswer = max(r.LongestAnswer, longestAnswer(x.Labels))
	}
	if x.Validation {
		r.ValidationExamples++
		r.ValidationTokens += len(x.Tokens)
		return
	}
	r.Examples++
	r.Tokens += len(x.Tokens)
	r.TrainedTokens += countTrained(x)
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
			continue
		}
		r.Train++
	}
	r.setLengths(b.lengths)
	return b.rows, b.report
}

func countTrained(x shard.Example) int {
	if x.Labels == nil {
		return len(x.Tokens)
	}
	n := 0
	for _, l := range x.Labels {
		if l != shard.Ignore {
			n++
		}
	}
	return n
}

// longestAnswer returns the length of the longest run of labels with loss.
func longestAnswer(labels []int32) (longest int) {
	n := 0
	for _, l := range labels {
		if n++; l == shard.Ignore {
			n = 0
		}
		longest = max(longest, n)
	}
	return longest
}
