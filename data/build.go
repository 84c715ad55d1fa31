package data

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"

	"carillon/internal/tokenizer"
	"carillon/job"
	"carillon/shard"
)

// Model is what tokenizing needs to know about the base model.
type Model struct {
	Tokenizer     *tokenizer.Tokenizer
	VocabSize     int // rows of the embedding
	ContextLength int // maximum number of tokens; 0: unknown
}

// Tokenized is the data of a job, ready to be written as a shard.
type Tokenized struct {
	Report   Report
	Index    shard.Index // unset for a method that runs no steps
	settings rowSettings
	seed     uint64 // the job's seed, so that a masked_lm preview shows the masks of training
	tok      *tokenizer.Tokenizer
	info     shard.Info
	rows     []shardRow
	pools    []shard.Pool // subsets of rows, each with its number of draws per epoch; nil if an epoch uses every row once
}

// Tokenize tokenizes the data for a spec whose defaults have all been filled in. Rows keep the order of the data, with
// two exceptions. Rows cut from concatenated texts (packing_strategy: wrapped) come after the other rows, and the rows of
// datasets with replay: true come last.
func (c *Corpus) Tokenize(ctx context.Context, spec job.Spec, m Model, env Env) (t *Tokenized, err error) {
	t = &Tokenized{settings: rowSettingsOf(spec), seed: spec.Seed, tok: m.Tokenizer}
	if t.rows, t.Report, err = c.tokenizeRows(ctx, t.settings, m.Tokenizer, m.ContextLength, env); err != nil {
		return nil, err
	}

	t.info, err = shardInfo(spec.Objective, m)
	if err != nil {
		return t, err
	}
	if spec.IsFitted() {
		return t, nil
	}

	if err := t.mix(ctx, c, env); err != nil {
		return nil, err
	}

	sampler := shard.Sampler(spec.SamplerConfig())
	t.Index, err = shard.NewIndex(t.info, examplesOf(t.rows), sampler, t.pools...)
	if err != nil {
		return nil, fmt.Errorf("tokenized data: %w", err)
	}

	t.Report.Padding = t.Index.CountPadding(sampler, spec.TotalSteps(t.Report.EpochRows()))
	return t, nil
}

// Write writes the rows to path as a shard, and returns its hash.
func (t *Tokenized) Write(path string) (shard.Hash, error) {
	hash, err := shard.Build(path, t.info, examplesOf(t.rows), t.pools...)
	if err != nil {
		return hash, fmt.Errorf("tokenized data: %w", err)
	}

	// The nodes start next, and need the memory that tokenizing used.
	debug.FreeOSMemory()
	return hash, nil
}

func examplesOf(rows []shardRow) []shard.Example {
	all := make([]shard.Example, len(rows))
	for i, row := range rows {
		all[i] = row.Example
	}
	return all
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
