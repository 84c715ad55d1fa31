package launch

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"

	"carillon/checkpoint"
	"carillon/checkpoint/inputs"
	"carillon/checkpoint/upload"
	"carillon/cluster/wire"
	"carillon/internal/diskspace"
	"carillon/model"
	"carillon/run"
	"carillon/shard"
)

// dataShard is a job's tokenized data, in a file.
type dataShard struct {
	hash       shard.Hash
	train      int // rows in an epoch
	validation int // rows in the validation set
}

func (t *training) writeShard(ctx context.Context, path string) (*dataShard, error) {
	hash, err := t.plan.WriteShard(ctx, t.env, path)
	if err != nil {
		return nil, err
	}
	return &dataShard{hash: hash, train: t.plan.Report().EpochRows(), validation: t.plan.Report().Validation}, nil
}

// fetchShard downloads a shard from the store into the run's directory.
func (t *training) fetchShard(ctx context.Context, hash string) (*dataShard, error) {
	r, object, err := t.store.Get(ctx, checkpoint.ShardKey(hash), 0, -1)
	if err != nil {
		return nil, err
	}
	defer r.Close()

	if err := diskspace.Check(t.run.Dir, object.Size); err != nil {
		return nil, err
	}

	s, err := shard.Receive(t.run.Path(run.DataFile), hash, r)
	if err != nil {
		return nil, err
	}
	defer s.Close()
	return &dataShard{hash: s.Hash(), train: s.EpochLen(), validation: s.ValidationLen()}, nil
}

// describeData copies the dataset's hashes, example counts and warnings from the plan into the run's record.
func (t *training) describeData(ctx context.Context) {
	corpus, _ := t.plan.Corpus(ctx, t.env) // The corpus is already loaded, so this cannot fail.
	t.run.Origin.DataFiles = corpus.FileHashes()

	d := t.plan.Report()
	t.run.ExamplesSHA256 = fmt.Sprintf("%x", corpus.Hash())
	t.run.Warnings = append(d.Warnings(), t.run.Warnings...)
	t.run.Examples = &run.Examples{
		Train:      d.Examples,
		Validation: d.ValidationExamples,
		Dropped:    d.Removed(),
		Truncated:  d.Truncated,
	}
}

// upload puts all that a cluster's nodes need into the store, and returns the job description to submit.
func (t *training) upload(ctx context.Context) (wire.JobInfo, error) {
	info, err := t.putInputs(ctx)
	if err != nil {
		return info, err
	}

	info.Model, err = t.putModel(ctx)
	return info, err
}

// putInputs uploads the tokenized data and the init_from adapter to the store, each under its hash. It returns the
// job description to submit to the coordinators.
func (t *training) putInputs(ctx context.Context) (info wire.JobInfo, err error) {
	r := t.run
	info = wire.JobInfo{
		ID:       r.Job,
		Spec:     t.spec.Encode(),
		Store:    t.storeAddr,
		Steps:    t.spec.TotalSteps(t.data.train),
		Identity: r.Identity,
		DataHash: r.DataSHA256,
		BaseHash: r.BaseSHA256,

		DeviceSettings: t.deviceSettings,
	}

	t.holder = inputs.Holder{Store: t.store, Job: r.Job, Identity: r.Identity, Steps: info.Steps, Note: t.env.Note}
	if err := t.holder.Hold(ctx, inputs.DataKeys(info.DataHash, t.spec.InitSHA256)...); err != nil {
		return info, err
	}

	var paramsErr error
	info.Params, paramsErr = json.Marshal(t.plan.Trainables())
	shardErr := t.putShard(ctx)
	adapterErr := t.putInitAdapter(ctx)
	return info, errors.Join(paramsErr, shardErr, adapterErr)
}

func (t *training) putShard(ctx context.Context) error {
	f, err := os.Open(t.run.Path(run.DataFile))
	if err != nil {
		return err
	}
	defer f.Close()

	info, err := f.Stat()
	if err != nil {
		return err
	}
	return inputs.Put(ctx, t.store, checkpoint.ShardKey(t.run.DataSHA256), f, info.Size())
}

func (t *training) putInitAdapter(ctx context.Context) error {
	a := t.plan.Init
	if a.File == "" {
		return nil
	}
	return inputs.Put(ctx, t.store, checkpoint.InitKey(a.SHA256), strings.NewReader(a.File), int64(len(a.File)))
}

// putModel uploads the base model, and returns the hash under which it is stored.
func (t *training) putModel(ctx context.Context) (hash string, err error) {
	names, err := model.Files(t.spec.BaseModel, model.SettingsOf(t.spec).Options())
	if err != nil {
		return "", err
	}
	m, err := upload.Read(t.spec.BaseModel, names)
	if err != nil {
		return "", err
	}

	if err := t.holder.Hold(ctx, m.Keys()...); err != nil {
		return "", err
	}

	hash = m.Hash()
	err = m.Put(ctx, t.store, func(done, total int64) {
		t.env.Progress("uploading the base model, MB", int(done/1e6), int(total/1e6))
	})
	return hash, err
}

// readSource reads the original data files, if this process has not done so yet. A resumed job trains on the
// tokenized shard in the store, and needs the files only for its evaluation. It is an error if they no longer
// tokenize to the same shard.
func (t *training) readSource(ctx context.Context) error {
	if t.run.Examples != nil {
		return nil
	}

	path := t.run.Path(run.DataFile + ".new")
	defer os.Remove(path)
	now, err := t.writeShard(ctx, path)
	if err != nil {
		return err
	}
	if now.hash != t.data.hash {
		return fmt.Errorf("the data has changed since the job began (hash %.12s, was %.12s)", now.hash, t.data.hash)
	}

	t.describeData(ctx)
	return nil
}
