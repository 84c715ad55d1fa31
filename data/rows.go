package data

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"carillon/data/cache"
	"carillon/data/schema"
	"carillon/internal/tokenizer"
	"carillon/job/recipe"
	"carillon/job/tasks"
	"carillon/shard"
)

// errEmpty means that no training example is left.
var errEmpty = errors.New("no training example is left")

// rowSet holds the rows of a set of examples. Only a summary is in memory: each makes the rows again from the tokens on disk.
type rowSet struct {
	tokens  *exampleTokens
	packing packing
	rowSummary
}

// rowSummary is what one pass over the rows finds.
type rowSummary struct {
	Outlines []rowOutline
	Sample   []shard.Example  // some of the training rows
	Largest  [2]shard.Example // the one with the most tokens, and the one with the most distinct tokens

	Counts        Report              // only the counts of examples and tokens, and ModelWarnings
	RecordLengths recipe.LengthCounts // lengths before dropping or truncation, excluding plain text
	AddedTargets  map[int32]string    // see Tokenized.AddedTargets
}

// rowOutline describes a row without its tokens.
type rowOutline struct {
	shard.Outline
	Trained int32 // tokens with loss
	Set     int32
	Stratum string
}

// tokenizeRows returns the rows of some examples, and their report, which extends read. contextLength is the base model's maximum
// number of tokens, or 0 if unknown.
func (store *tokenStore) tokenizeRows(
	ctx context.Context, examples exampleSet, read ReadReport, settings rowSettings, tok *tokenizer.Tokenizer, contextLength int,
) (*rowSet, Report, error) {
	t, err := newExampleTokenizer(settings.tokenSettings, tok, contextLength, examples)
	if err != nil {
		return nil, Report{}, err
	}

	rows := &rowSet{tokens: store.tokensOf(examples, t), packing: settings.packing()}
	rows.rowSummary, err = cache.Value(examples.cache(), cache.KeyOf("rows", rows.key()), func() (rowSummary, error) {
		return rows.summarize(ctx, t)
	})
	if err != nil {
		return nil, Report{}, err
	}

	report := rows.report(settings, read)
	report.ContextLength = contextLength

	if t.encoder.warnings != nil {
		warnings, err := t.encoder.warnings(ctx, t, examples)
		if err != nil {
			return nil, report, err
		}
		report.ModelWarnings = slices.Concat(report.ModelWarnings, warnings)
	}

	if report.Train == 0 {
		return nil, report, fmt.Errorf("%w: %s", errEmpty, report.whyEmpty())
	}
	return rows, report, nil
}

// key identifies the rows.
func (s *rowSet) key() cache.Key { return cache.KeyOf(s.tokens.key(), s.packing) }

// report completes the counts with the settings.
func (s *rowSet) report(settings rowSettings, read ReadReport) Report {
	r := s.Counts
	r.ReadReport = read
	r.recordLengths = s.RecordLengths

	r.Method = settings.method
	r.Balance = settings.Balance
	r.Scale = cmp.Or(settings.TargetScale, settings.Input.Unit)
	r.SequenceLen = settings.SequenceLen
	r.Truncates = settings.ExcessLengthStrategy == "truncate"
	r.splits = settings.TaskType.SplitsLongTexts() && settings.ExcessLengthStrategy == ""
	r.CanSetSide = settings.TruncationSide == "" && recipe.Accepts(settings.TaskType, "truncation_side")
	r.MaxTargetLength = settings.MaxTargetLength
	r.MLMProbability = settings.MLMProbability
	return r
}

// each calls use with each row, in the order of s.Outlines. what is the text that the user sees meanwhile.
func (s *rowSet) each(ctx context.Context, what string, use func(shardRow) error) error {
	var useErr error
	b := newRowBuilder(s.packing, func(row shardRow) {
		if useErr == nil {
			useErr = use(row)
		}
	})

	err := s.tokens.each(ctx, what, func(i int, tokenized tokenizedExample) error {
		b.add(i, s.tokens.examples[i], tokenized)
		return useErr
	})
	if err != nil {
		return err
	}

	b.finish()
	return useErr
}

// sources returns the file and line of each example in a row.
func (s *rowSet) sources(row shardRow) (from []string) {
	if row.from == nil {
		return []string{"concatenated texts"}
	}

	for _, i := range row.from {
		from = append(from, s.tokens.examples[i].from())
	}
	return from
}

// summarize makes the rows once, to count and check them.
func (s *rowSet) summarize(ctx context.Context, t *exampleTokenizer) (rowSummary, error) {
	c := newRowCounter(s, t)
	unknown := t.newUnknownTokens()
	whitespace := t.newLostWhitespace()
	dropped := droppedCharacters{tok: t.tok}
	var calls toolCalls
	var unread unreadKwargs

	b := newRowBuilder(s.packing, c.addRow)
	b.onExample = c.addUnpacked

	err := s.tokens.each(ctx, "counting the tokens", func(i int, tokenized tokenizedExample) error {
		e := s.tokens.examples[i]
		x, err := e.load()
		if err != nil {
			return err
		}

		c.addExample(x, tokenized)
		unknown.add(x, tokenized)
		whitespace.add(x)
		dropped.add(allText(x), e.from)
		calls.add(x)
		unread.add(x, t.chat)

		b.add(i, e, tokenized)
		return c.err
	})
	if err != nil {
		return rowSummary{}, err
	}

	b.finish()
	c.Counts.setLengths(c.lengths)
	c.Counts.ModelWarnings = slices.Concat(
		unknown.warnings(), dropped.warnings(), whitespace.warnings(), templateWarnings(c.Counts),
		calls.warnings(t.chat), unread.warnings())
	return c.rowSummary, c.err
}

// rowCounter fills a rowSummary.
type rowCounter struct {
	rowSummary
	rows    *rowSet
	t       *exampleTokenizer
	lengths []int // the training examples' lengths
	err     error // set if a row is invalid

	largestSizes [2]int // those numbers for Largest
}

func newRowCounter(rows *rowSet, t *exampleTokenizer) *rowCounter {
	c := &rowCounter{rows: rows, t: t}
	c.RecordLengths = recipe.LengthCounts{}
	c.AddedTargets = map[int32]string{}
	c.Counts.Task = t.settings.TaskType

	for _, name := range t.settings.Labels {
		c.Counts.Labels = append(c.Counts.Labels, LabelCount{Name: name})
	}
	return c
}

// addExample counts what has happened to an example in tokenization. Its rows are counted separately.
func (c *rowCounter) addExample(x schema.Example, tokenized tokenizedExample) {
	r := &c.Counts

	isTooLong := tokenized.outcome == truncated || tokenized.outcome == dropped
	hasLongRows := tokenized.rowsDropped+tokenized.rowsTruncated > 0
	if (isTooLong || hasLongRows) && tokenized.fullLen > r.LongestLeftOut {
		r.LongestLeftOut = tokenized.fullLen
		r.LongestLeftOutFrom = x.From
	}
	if tokenized.onlyTarget {
		r.LongTargets++
	}
	if tokenized.sourceAndTarget {
		r.BothTruncated++
	}
	tokenized.addLength(c.RecordLengths)

	switch tokenized.outcome {
	case kept:
		// The example is counted with its rows.
	case dropped:
		r.Dropped++
		return
	case unusable:
		r.Unusable++
		if r.Unusable == 1 {
			r.FirstUnusable = x.From + ": " + tokenized.whyUnusable
		}
		return
	case truncated:
		r.Truncated++
	}

	r.Dropped += tokenized.rowsDropped
	r.Truncated += tokenized.rowsTruncated
	if c.t.encoder.count != nil {
		c.t.encoder.count(r, x, tokenized)
	}
}

// addLength adds the length of a record to a histogram, unless it is plain text or unusable.
func (x tokenizedExample) addLength(lengths recipe.LengthCounts) {
	if x.outcome != unusable && !x.plainText {
		lengths.Add(x.neededLength())
	}
}

// addUnpacked counts a row before it is packed, which the report calls an example.
func (c *rowCounter) addUnpacked(x shard.Example) {
	r := &c.Counts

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
	c.lengths = append(c.lengths, len(x.Tokens))
}

// addRow checks and counts a row of the shard.
func (c *rowCounter) addRow(row shardRow) {
	task := c.Counts.Task

	outline, err := row.Outline(shard.Info{Task: task, Vocab: c.t.tok.VocabSize(), Classes: len(c.Counts.Labels)})
	if err != nil && c.err == nil {
		c.err = fmt.Errorf("%s: %w", c.rows.sources(row)[0], err)
	}

	rows := row.Rows(task)
	c.Outlines = append(c.Outlines, rowOutline{
		Outline: outline,
		Trained: int32(countTrained(rows...)),
		Set:     int32(row.set),
		Stratum: row.stratum,
	})

	if row.Validation {
		c.Counts.Validation++
		return
	}

	c.Counts.Train++
	c.addToSample(row.Example)
	if task.PredictsTokens() && task != tasks.GRPO {
		c.findAddedTargets(row, rows)
	}
}

func (c *rowCounter) findAddedTargets(row shardRow, rows []shard.Example) {
	for _, x := range rows {
		labels := x.Labels
		if labels == nil {
			labels = x.Tokens
		}

		for _, id := range labels {
			if c.t.tok.IsAdded(id) && c.AddedTargets[id] == "" {
				c.AddedTargets[id] = c.rows.sources(row)[0]
			}
		}
	}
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
