package data

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"runtime/debug"
	"slices"

	"carillon/data/cache"
	"carillon/internal/diskspace"
	"carillon/internal/tokenizer"
	"carillon/job"
	"carillon/shard"
)

// Model is what tokenizing needs to know about the base model.
type Model struct {
	Tokenizer     *tokenizer.Tokenizer
	VocabSize     int // rows of the embedding
	ContextLength int // maximum number of tokens; 0: unknown
	VirtualTokens int // how many of them the method takes

	// Watched holds the files on which the nodes measure forgetting, in the order of Spec.Watched.
	Watched []WatchedFile
}

// Tokenized is the data of a job, ready to be written as a shard.
type Tokenized struct {
	Report  Report
	Index   shard.Index
	Watched []WatchedSample // for each of Model.Watched

	settings rowSettings
	seed     uint64 // the job's seed, so that a masked_lm preview shows the masks of training
	tok      *tokenizer.Tokenizer
	info     shard.Info
	sets     []*rowSet    // the rows of the corpus, and then those of each replayed dataset
	outlines []rowOutline // of the rows of all sets
	pools    []shard.Pool // subsets of rows, each with its number of draws per epoch; nil if an epoch uses every row once

	watchedRows []shard.Example // they follow the rows of all sets in the shard
}

// Tokenize tokenizes the data for a spec whose defaults have all been filled in. Rows keep the order of the data, except
// that packing moves examples a little, and the rows of datasets with replay: true come last.
func (c *Corpus) Tokenize(ctx context.Context, spec job.Spec, m Model) (*Tokenized, error) {
	t := &Tokenized{settings: rowSettingsOf(spec), seed: spec.Seed, tok: m.Tokenizer}

	rows, report, err := c.tokenizeRows(ctx, t.settings, m.Tokenizer, m.ContextLength)
	if err != nil {
		return nil, err
	}
	t.Report = report
	t.add(rows)

	if t.info, err = shardInfo(spec.Objective, m); err != nil {
		return nil, err
	}
	if !spec.IsFitted() {
		if err := t.mix(ctx, c); err != nil {
			return nil, err
		}
	}
	if err := t.addWatched(ctx, spec, m); err != nil {
		return nil, fmt.Errorf("watch: %w", err)
	}

	outlines := make([]shard.Outline, len(t.outlines))
	for i, o := range t.outlines {
		outlines[i] = o.Outline
	}
	for _, row := range t.watchedRows {
		o, err := row.Outline(t.info)
		if err != nil {
			return nil, fmt.Errorf("watch: %w", err)
		}
		outlines = append(outlines, o)
	}

	if t.Index, err = shard.NewIndex(t.info, outlines, t.pools...); err != nil {
		return nil, fmt.Errorf("tokenized data: %w", err)
	}
	if spec.IsFitted() {
		return t, nil
	}

	sampler := shard.Sampler(spec.SamplerConfig())
	if err := t.Index.Check(sampler); err != nil {
		return nil, fmt.Errorf("tokenized data: %w", err)
	}

	return t, nil
}

// tokenizeRows returns the rows of all examples but the replayed ones, and the completed report.
func (c *Corpus) tokenizeRows(
	ctx context.Context, settings rowSettings, tok *tokenizer.Tokenizer, contextLength int,
) (*rowSet, Report, error) {
	rows, report, err := c.tokens.tokenizeRows(ctx, c.examples, c.report, settings, tok, contextLength)
	report.ModelWarnings = slices.Concat(c.templateWarnings, report.ModelWarnings)
	return rows, report, err
}

func (t *Tokenized) add(rows *rowSet) {
	t.sets = append(t.sets, rows)
	t.outlines = append(t.outlines, rows.Outlines...)
	rows.Outlines = nil
}

// cache returns the cache for what is computed from the rows, or nil if all datasets are small.
func (t *Tokenized) cache() (c *cache.Cache) {
	for _, set := range t.sets {
		c = cmp.Or(c, set.tokens.examples.cache())
	}
	return c
}

// key names something that is computed from the rows and their pools.
func (t *Tokenized) key(what string, args ...any) cache.Key {
	var sets []cache.Key
	for _, set := range t.sets {
		sets = append(sets, set.key())
	}
	return cache.KeyOf(what, sets, t.info, t.pools, t.settings.Balance, t.settings.BalanceBy, args)
}

// Row is a row of the shard.
type Row struct {
	shardRow
	in *rowSet
}

// From returns the file and line of each example in the row.
func (r Row) From() []string { return r.in.sources(r.shardRow) }

// EachRow calls use with each row and its index. what is the text that the user sees meanwhile.
func (t *Tokenized) EachRow(ctx context.Context, what string, use func(i int, row Row) error) error {
	i := -1
	for _, set := range t.sets {
		err := set.each(ctx, what, func(row shardRow) error {
			i++
			row.Pool = int(t.outlines[i].Pool)
			return use(i, Row{shardRow: row, in: set})
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// AddedTargets returns the tokenizer's added tokens that have a loss in training, each with the first record that has it.
func (t *Tokenized) AddedTargets() map[int32]string {
	targets := map[int32]string{}
	for _, set := range slices.Backward(t.sets) {
		maps.Copy(targets, set.AddedTargets)
	}
	return targets
}

// Write writes the rows to path as a shard, and returns its hash. If the cache has the shard, it is copied from there.
func (t *Tokenized) Write(ctx context.Context, path string) (shard.Hash, error) {
	// The nodes start next, and need the memory that tokenizing used.
	defer debug.FreeOSMemory()

	if err := diskspace.Check(filepath.Dir(path), t.Index.Size()); err != nil {
		return shard.Hash{}, fmt.Errorf("tokenized data: %w", err)
	}

	write := func() (shard.Hash, error) { return t.writeShard(ctx, path) }
	return cache.File(t.cache(), t.key("shard", t.watchedRows), path, write, verifiedHash)
}

func verifiedHash(path string) (shard.Hash, error) {
	summary, err := shard.Verify(path)
	return summary.Hash, err
}

func (t *Tokenized) writeShard(ctx context.Context, path string) (shard.Hash, error) {
	hash, err := t.Index.Write(path, func(add func(shard.Example) error) error {
		if err := t.EachRow(ctx, "writing the tokenized dataset", func(_ int, row Row) error { return add(row.Example) }); err != nil {
			return err
		}

		for _, row := range t.watchedRows {
			if err := add(row); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return hash, fmt.Errorf("tokenized data: %w", err)
	}
	return hash, nil
}

// shardInfo returns the header of the shard.
func shardInfo(objective job.Objective, m Model) (info shard.Info, err error) {
	info = shard.Info{Task: objective.TaskType, Vocab: m.VocabSize, Classes: len(objective.Labels), Blank: -1}
	if objective.TokenDropout > 0 {
		if info.Blank, err = blankToken(m.Tokenizer); err != nil {
			return info, err
		}
	}

	if complete := encoders[objective.TaskType].completeInfo; complete != nil {
		err = complete(&info, m.Tokenizer)
	}
	return info, err
}

// blankToken returns the token that token_dropout substitutes for dropped tokens. It is the first of MASK, UNK, PAD and
// EOS that the tokenizer defines.
func blankToken(tok *tokenizer.Tokenizer) (int32, error) {
	for _, token := range []func() (int32, bool){tok.MASK, tok.UNK, tok.PAD, tok.EOS} {
		if id, ok := token(); ok {
			return id, nil
		}
	}
	return -1, errors.New("token_dropout: the base model has no mask, unknown, padding or end token to replace others with: " +
		"add one to its tokenizer_config.json")
}
