package launch

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"

	"carillon/checkpoint"
	"carillon/checkpoint/inputs"
	"carillon/checkpoint/shards"
	"carillon/cluster/node"
	"carillon/cluster/wire"
	"carillon/internal/durable"
	"carillon/run"
	"carillon/shard"
)

// dataShard describes a job's tokenized data.
type dataShard struct {
	hash       shard.Hash
	train      int // rows in an epoch
	validation int // rows in the validation set

	isOnlyInStore bool // it is not in the run's directory
}

func (t *training) writeShard(ctx context.Context, path string) (*dataShard, error) {
	hash, err := t.plan.WriteShard(ctx, t.env, path)
	if err != nil {
		return nil, err
	}
	return &dataShard{hash: hash, train: t.plan.Report().EpochRows(), validation: t.plan.Report().Validation}, nil
}

// findShard looks for the shard with a hash in hex in the run's directory, and then in the store. It usually downloads only a manifest.
func (t *training) findShard(ctx context.Context, hash string) (*dataShard, error) {
	if local, err := shard.Verify(t.run.Path(run.DataFile)); err == nil && local.Hash.String() == hash {
		return &dataShard{hash: local.Hash, train: local.EpochLen, validation: local.ValidationLen}, nil
	}

	m, err := shards.Stat(ctx, t.store, hash)
	if err != nil {
		return nil, err
	}

	found := &dataShard{train: m.EpochExamples, validation: m.ValidationExamples, isOnlyInStore: true}
	_, err = hex.Decode(found.hash[:], []byte(hash))
	return found, err
}

// describeData copies the dataset's hashes, example counts and warnings from the plan into the run's record.
func (t *training) describeData(ctx context.Context) error {
	hashes, err := t.plan.DataHashes(ctx, t.env)
	if err != nil {
		return err
	}

	lineage, err := t.plan.Lineage(ctx, t.env)
	if err != nil {
		return err
	}
	if lineage.Forks == nil {
		lineage.Forks = t.run.Lineage.Forks // A resumed fork does not open its parent again.
	}

	d := t.plan.Report()
	t.run.Lineage = lineage
	t.run.Origin.DataFiles = hashes.Files
	t.run.ExamplesSHA256 = hashes.Examples
	t.run.Warnings = append(d.Warnings(), t.run.Warnings...)
	t.run.Examples = &run.Examples{
		Train:      d.Examples,
		Validation: d.ValidationExamples,
		Dropped:    d.Removed(),
		Truncated:  d.Truncated,
	}
	return t.recordSides(ctx)
}

// upload puts all that a cluster's nodes need into the store, and returns the job description to submit.
func (t *training) upload(ctx context.Context, cluster importer) (wire.JobInfo, error) {
	info, err := t.putInputs(ctx)
	if err != nil {
		return info, err
	}

	info.Model, err = t.putModel(ctx, cluster)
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

// putShard makes the tokenized data available to the nodes.
func (t *training) putShard(ctx context.Context) error {
	if t.data.isOnlyInStore {
		return nil
	}

	// The nodes of a local run get a hard link to its file. A store in the same directory needs no second copy.
	path := t.run.Path(run.DataFile)
	if _, isLocal := t.runner().(Local); isLocal {
		cache := t.run.Path(nodeCacheDir)
		if err := os.MkdirAll(cache, 0o755); err != nil {
			return err
		}

		isLinked := durable.Link(path, node.ShardPath(cache, t.run.DataSHA256)) == nil
		if isLinked && t.spec.Store == "" {
			return nil
		}
	}

	return shards.Put(ctx, t.store, path, func(done, total int64) {
		t.env.Progress("uploading the tokenized dataset, MB", int(done/1e6), int(total/1e6))
	})
}

func (t *training) putInitAdapter(ctx context.Context) error {
	a := t.plan.Init
	if a.File == "" {
		return nil
	}
	return inputs.Put(ctx, t.store, checkpoint.InitKey(a.SHA256), strings.NewReader(a.File), int64(len(a.File)))
}

// readSource reads the original data files, if this process has not done so yet. A resumed job trains on its
// tokenized shard, and needs the files only for its evaluation. It is an error if they no longer
// tokenize to the same shard.
func (t *training) readSource(ctx context.Context) error {
	if t.run.Examples != nil {
		return nil
	}
	return t.readAsBegun(ctx, t.readUnchanged)
}

// readUnchanged reads and describes the data, if it is still what the job trains on.
func (t *training) readUnchanged(ctx context.Context) error {
	path := t.run.Path(run.DataFile + ".new")
	defer os.Remove(path)
	now, err := t.writeShard(ctx, path)
	if err != nil {
		return err
	}
	if now.hash != t.data.hash && !t.hasUpgradedExamples(ctx, path) {
		advice := "the job has trained on the old data, so restore those files and run the command again"
		if t.plan.ContinuesOtherVersion() {
			advice += "; if they are unchanged, this version reads them differently, so evaluate the result on a file instead"
		}
		return fmt.Errorf("the data has changed since the job began (hash %.12s, was %.12s); %s", now.hash, t.data.hash, advice)
	}

	return t.describeData(ctx)
}
