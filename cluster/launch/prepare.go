package launch

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"carillon/checkpoint"
	"carillon/checkpoint/inputs"
	"carillon/data"
	"carillon/data/tokenizer"
	"carillon/internal/diskspace"
	"carillon/job"
	"carillon/model"
	"carillon/objstore"
	"carillon/shard"
)

// Data is a job's tokenized data set: one shard file.
type Data struct {
	Path    string // of the shard
	Hash    shard.Hash
	Train   int // training examples
	HeldOut int // evaluation examples
	Report  data.Report
}

// Prepare tokenizes the data sets of a spec with the base model's tokenizer, and writes
// them to dir as one shard.
func Prepare(ctx context.Context, spec job.Spec, dir string, progress data.Progress) (*Data, error) {
	spec, loaded, err := resolveSpec(ctx, spec, progress)
	if err != nil {
		return nil, err
	}
	base, err := model.Inspect(ctx, spec)
	if err != nil {
		return nil, err
	}
	return writeShard(ctx, spec, base, loaded, dir, progress)
}

// writeShard is Prepare for a base model that was inspected already, which hashes its
// weights. If loaded is nil, writeShard loads the data.
func writeShard(ctx context.Context, spec job.Spec, base model.Facts, loaded *data.Corpus, dir string, progress data.Progress) (*Data, error) {
	tok, err := openTokenizer(spec, base)
	if err != nil {
		return nil, err
	}
	if loaded == nil {
		if loaded, err = data.Load(ctx, spec, progress); err != nil {
			return nil, err
		}
		// resolveSpec saw only the first rows: check that the others fit.
		if _, err := loaded.Resolve(spec, spec.TaskType == job.Seq2SeqLM); err != nil {
			return nil, err
		}
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	d := &Data{Path: filepath.Join(dir, DataFile)}
	d.Hash, d.Report, err = loaded.Build(ctx, d.Path, spec, data.Model{Tokenizer: tok, VocabSize: base.Vocab, ContextLength: base.Context}, progress)
	d.Train, d.HeldOut = d.Report.Train, d.Report.HeldOut
	return d, err
}

// openTokenizer opens the base model's tokenizer, and checks that the model knows all its
// tokens and accepts sequences of the recipe's length.
func openTokenizer(spec job.Spec, base model.Facts) (*tokenizer.Tokenizer, error) {
	tok, err := model.OpenTokenizer(spec.BaseModel)
	switch {
	case err != nil:
		return nil, err
	case tok.VocabSize() > base.Vocab:
		return nil, fmt.Errorf("%s: the tokenizer has %d tokens, and the model's vocab_size is %d", spec.BaseModel, tok.VocabSize(), base.Vocab)
	case spec.SequenceLen > base.Context-base.VirtualTokens && base.VirtualTokens > 0:
		return nil, fmt.Errorf("sequence_len: %d; the base model %s takes at most %d tokens, of which method %s takes %d", spec.SequenceLen, spec.BaseModel, base.Context, spec.Method, base.VirtualTokens)
	case spec.SequenceLen > base.Context:
		return nil, fmt.Errorf("sequence_len: %d; the base model %s takes at most %d tokens", spec.SequenceLen, spec.BaseModel, base.Context)
	}
	return tok, nil
}

// fetchData downloads a shard from the store to dir.
func fetchData(ctx context.Context, store objstore.Store, hash, dir string) (*Data, error) {
	r, object, err := store.Get(ctx, checkpoint.ShardKey(hash), 0, -1)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	if err := diskspace.Check(dir, object.Size); err != nil {
		return nil, err
	}
	path := filepath.Join(dir, DataFile)
	s, err := shard.Receive(path, hash, r)
	if err != nil {
		return nil, err
	}
	defer s.Close()
	return &Data{Path: path, Hash: s.Hash(), Train: s.Len(), HeldOut: s.HeldOutLen()}, nil
}

// put uploads the shard to the store, under its hash.
func (d *Data) put(ctx context.Context, store objstore.Store) error {
	f, err := os.Open(d.Path)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	return inputs.Put(ctx, store, checkpoint.ShardKey(d.Hash.String()), f, info.Size())
}
