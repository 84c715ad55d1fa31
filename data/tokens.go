package data

import (
	"cmp"
	"context"
	"math"
	"sync"

	"carillon/data/cache"
	"carillon/internal/tokenizer"
	"carillon/job"
	"carillon/shard"
)

// Planning needs the rows of the examples several times, with different length limits, because the default limits depend on the
// examples' lengths. The examples are nevertheless tokenized only once, with the first limits that are asked for, and their tokens are
// kept on disk. For other limits, only the examples that are too long are tokenized again.

// lengthLimits are the settings that decide what happens to long examples.
type lengthLimits struct {
	sequenceLen, maxTargetLength int
	strategy                     string // excess_length_strategy
}

// noLimits keep every example whole.
var noLimits = lengthLimits{sequenceLen: math.MaxInt32, strategy: "drop"}

func (s tokenSettings) limits() lengthLimits {
	return lengthLimits{sequenceLen: s.SequenceLen, maxTargetLength: s.MaxTargetLength, strategy: s.ExcessLengthStrategy}
}

func (s tokenSettings) withLimits(l lengthLimits) tokenSettings {
	s.SequenceLen = l.sequenceLen
	s.MaxTargetLength = l.maxTargetLength
	s.ExcessLengthStrategy = l.strategy
	return s
}

// forEncoding returns only the settings that tokens depend on, so that jobs that differ in others share their tokens. Examples are
// tokenized with the result, so a setting that is missing here cannot make the cache stale: it has no effect at all.
func (s tokenSettings) forEncoding() tokenSettings {
	loss := job.Loss{MaskHistory: s.MaskHistory, TrainOnInputs: s.TrainOnInputs, LossType: s.LossType}

	input := s.Input.With(s.Formatting, loss)
	input.MaxLength = 0
	input.MaxTargetLength = 0
	input.AnswerLength = 0
	input.MinDimensions = 0

	return tokenSettings{
		Tokenization: job.Tokenization{Formatting: s.Formatting, Input: input},
		Objective:    job.Objective{TaskType: s.TaskType, Labels: s.Labels, Scoring: job.Scoring{Loss: loss}},
		skipBadRows:  s.skipBadRows,
	}.withLimits(s.limits())
}

// tokenStore remembers the tokens of a corpus. The zero value is ready for use.
type tokenStore struct {
	mu          sync.Mutex
	firstLimits map[cache.Key]lengthLimits // by everything else that the tokens depend on
	lists       map[cache.Key]*cache.List
}

// exampleTokens are the tokens of a set of examples. They are computed or opened only when they are read.
type exampleTokens struct {
	store    *tokenStore
	examples exampleSet
	tok      *tokenizer.Tokenizer
	settings tokenSettings // from forEncoding
	first    lengthLimits
	common   cache.Key // identifies all that the tokens depend on, except the limits
}

// tokensOf returns the tokens that a tokenizer with these settings gives the examples.
func (store *tokenStore) tokensOf(examples exampleSet, t *exampleTokenizer) *exampleTokens {
	settings := t.settings.forEncoding()

	// The template may come from a file.
	template := ""
	if t.chat != nil {
		template = t.chat.Text()
	}
	common := cache.KeyOf(examples.key(), t.tok.Hash(), template, settings.withLimits(lengthLimits{}))

	store.mu.Lock()
	defer store.mu.Unlock()

	if store.lists == nil {
		store.firstLimits = map[cache.Key]lengthLimits{}
		store.lists = map[cache.Key]*cache.List{}
	}

	first, isKnown := store.firstLimits[common]
	if !isKnown {
		first = settings.limits()
		if examples.cache().Has(listKey(common, noLimits, noLimits)) {
			first = noLimits // An earlier command has tokenized the whole examples.
		}
	}
	store.firstLimits[common] = first

	return &exampleTokens{store: store, examples: examples, tok: t.tok, settings: settings, first: first, common: common}
}

func listKey(common cache.Key, first, limits lengthLimits) cache.Key {
	return cache.KeyOf("tokens", common, first, limits)
}

// key identifies the tokens.
func (t *exampleTokens) key() cache.Key { return cache.KeyOf(t.common, t.settings.limits()) }

// each calls use with the index and the tokens of each example, in order. what is the text that the user sees meanwhile.
func (t *exampleTokens) each(ctx context.Context, what string, use func(i int, tokenized tokenizedExample) error) error {
	first, err := t.list(ctx, t.first, nil)
	if err != nil {
		return err
	}

	var tooLong *cache.List
	if t.settings.limits() != t.first {
		if tooLong, err = t.list(ctx, t.settings.limits(), first); err != nil {
			return err
		}
	}

	for i := range t.examples {
		t.examples.showProgress(what, i)
		if err := ctx.Err(); err != nil {
			return err
		}

		list := first
		if tooLong != nil && tooLong.Size(i) > 0 {
			list = tooLong
		}

		tokenized, err := readTokenized(list, i)
		if err != nil {
			return err
		}
		if err := use(i, tokenized); err != nil {
			return err
		}
	}
	return nil
}

// list returns an item for each example, with its tokens for the given limits. If first is the list for t.first, the item is
// empty for an example that has the same tokens there.
func (t *exampleTokens) list(ctx context.Context, limits lengthLimits, first *cache.List) (*cache.List, error) {
	t.store.mu.Lock()
	defer t.store.mu.Unlock()

	key := listKey(t.common, t.first, limits)
	if list := t.store.lists[key]; list != nil {
		return list, nil
	}

	encoder, err := newExampleTokenizer(t.settings.withLimits(limits), t.tok, 0, t.examples)
	if err != nil {
		return nil, err
	}

	what := "tokenizing"
	if first != nil {
		what = "applying the length limit"
	}

	encode := func(i int) ([]byte, error) {
		if first != nil {
			before, err := readTokenized(first, i)
			if err != nil {
				return nil, err
			}
			if encoder.leavesWhole(before, t.first) && encoder.leavesWhole(before, limits) {
				return nil, nil
			}
		}

		x, err := t.examples[i].load()
		if err != nil {
			return nil, err
		}

		tokenized, err := encoder.tokenize(x, i > 0 && t.examples[i-1].Continued)
		return tokenized.encode(), cmp.Or(t.tok.Err(), err)
	}

	list, err := t.examples.cache().List(key, func(w *cache.Writer) error {
		return inParallel(ctx, len(t.examples), encode, func(i int, item []byte) error {
			t.examples.showProgress(what, i)
			return w.Append(item)
		})
	})
	if err != nil {
		return nil, err
	}

	t.store.lists[key] = list
	return list, nil
}

// leavesWhole reports whether a tokenized example is certainly within the limits, so that they have not changed it, or would not.
func (t *exampleTokenizer) leavesWhole(x tokenizedExample, l lengthLimits) bool {
	wasShortened := x.outcome != kept || x.rowsDropped+x.rowsTruncated > 0
	wasDivided := len(x.rows) != 1 && !x.splitChat

	switch {
	case x.plainText:
		return true
	case wasShortened || wasDivided:
		return false
	case t.encoder.encoderDecoder:
		return len(x.rows[0].Tokens) <= l.sequenceLen && len(x.rows[0].Labels) <= cmp.Or(l.maxTargetLength, l.sequenceLen)
	}

	// A row of exactly the limit may hold the start of a longer word.
	return x.neededLength() < t.settings.Input.TextLimit(l.sequenceLen)
}

// encode returns the example as an item of a list.
func (x tokenizedExample) encode() []byte {
	e := &cache.Encoder{}
	for _, n := range []int{int(x.outcome), x.fullLen, x.rowsDropped, x.rowsTruncated} {
		e.Int(n)
	}
	for _, flag := range []bool{x.plainText, x.emptyReasoning, x.onlyTarget, x.sourceAndTarget, x.splitChat} {
		e.Bool(flag)
	}
	e.Text(x.mismatch)
	e.Text(x.whyUnusable)

	cache.EncodeSlice(e, x.rows, func(row shard.Example) { encodeRow(e, row) })
	return e.Item()
}

func encodeRow(e *cache.Encoder, row shard.Example) {
	e.Bool(row.Validation)
	e.Bool(row.Group != nil)
	if row.Group == nil {
		e.Int32s(row.Tokens)
		e.Int32s(row.Labels)
		e.Int32s(row.Starts)
		return
	}

	e.Int32(row.Group.Class)
	e.Text(row.Group.Record)
	cache.EncodeSlice(e, row.Group.Rows, func(r shard.Row) {
		e.Int32s(r.Tokens)
		e.Int32(r.Start)
		e.Int32(int32(math.Float32bits(r.Target)))
	})
}

// readTokenized is the inverse of tokenizedExample.encode.
func readTokenized(list *cache.List, i int) (x tokenizedExample, _ error) {
	item, err := list.Item(i)
	if err != nil {
		return x, err
	}

	d := cache.NewDecoder(item)
	x.outcome = outcome(d.Int())
	for _, n := range []*int{&x.fullLen, &x.rowsDropped, &x.rowsTruncated} {
		*n = d.Int()
	}
	for _, flag := range []*bool{&x.plainText, &x.emptyReasoning, &x.onlyTarget, &x.sourceAndTarget, &x.splitChat} {
		*flag = d.Bool()
	}
	x.mismatch = d.Text()
	x.whyUnusable = d.Text()

	x.rows = cache.DecodeSlice(d, func() shard.Example { return decodeRow(d) })
	return x, nil
}

func decodeRow(d *cache.Decoder) shard.Example {
	isValidation := d.Bool()
	if hasGroup := d.Bool(); !hasGroup {
		return shard.Example{Tokens: d.Int32s(), Labels: d.Int32s(), Starts: d.Int32s(), Validation: isValidation}
	}

	g := shard.Group{Class: d.Int32(), Record: d.Text()}
	g.Rows = cache.DecodeSlice(d, func() shard.Row {
		return shard.Row{Tokens: d.Int32s(), Start: d.Int32(), Target: math.Float32frombits(uint32(d.Int32()))}
	})

	row := g.Example()
	row.Validation = isValidation
	return row
}
