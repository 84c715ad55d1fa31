package inspect

import (
	"context"
	"errors"
	"path/filepath"
	"strings"

	"carillon/checkpoint"
	"carillon/internal/safetensors"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/objstore"
	"carillon/objstore/dir"
)

// Job describes a job that a run has saved.
type Job struct {
	Job        job.ID `json:"job"`
	Step       uint64 `json:"step"` // steps done in the newest checkpoint; 0 if there is none
	Method     string `json:"method,omitempty"`
	Base       string `json:"base_model,omitempty"`
	Parameters int    `json:"parameters,omitempty"` // number of trainable parameters
	Identity   string `json:"identity,omitempty"`
	BaseSHA256 string `json:"base_sha256,omitempty"`
	DataSHA256 string `json:"data_sha256,omitempty"`
	Digest     string `json:"digest,omitempty"` // the training state's digest
}

// describeRun lists the jobs of an output directory, each with its newest checkpoint.
func describeRun(ctx context.Context, r *Report) error {
	r.Kind = Run
	store, err := dir.Open(filepath.Join(r.Dir, "store"))
	if err != nil {
		return err
	}

	return store.List(ctx, "", func(key string) error {
		id, rest, _ := strings.Cut(key, "/")
		if rest != "HEAD" {
			return nil
		}

		j, err := latestJob(ctx, store, job.ID(id))
		r.Jobs = append(r.Jobs, j)
		return err
	})
}

func latestJob(ctx context.Context, store objstore.Store, id job.ID) (Job, error) {
	m, err := checkpoint.Latest(ctx, store, id)
	if errors.Is(err, objstore.ErrNotExist) {
		return Job{Job: id}, nil
	}
	if err != nil {
		return Job{Job: id}, err
	}

	j := Job{
		Job:        id,
		Step:       m.Step,
		Identity:   m.Identity,
		BaseSHA256: m.BaseHash,
		DataSHA256: m.DataHash,
		Digest:     m.Digest,
	}
	for _, p := range m.Params {
		j.Parameters += safetensors.Info{Shape: p.Shape}.Size()
	}

	spec, err := recipe.DecodeSpec(m.Spec)
	j.Method = spec.Method
	j.Base = spec.BaseModel
	return j, err
}
