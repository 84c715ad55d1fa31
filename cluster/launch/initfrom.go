package launch

import (
	"context"
	"strings"

	"carillon/checkpoint"
	"carillon/checkpoint/inputs"
	"carillon/model/export"
)

// loadInitAdapter reads the adapter that the recipe's init_from names, if any, and makes its
// hash a part of the job. A resumed job has no use for it.
func (r *run) loadInitAdapter() (err error) {
	if r.resumed {
		return nil
	}
	if r.initAdapter, err = export.LoadInitWeights(r.Spec, r.base.Hash, r.trainables()); err != nil {
		return err
	}
	r.Spec.InitSHA256 = r.initAdapter.SHA256
	if r.initAdapter.Note != "" {
		r.View.Note("init_from: " + r.initAdapter.Note)
	}
	return nil
}

// trainables lists the trained parameters, in the order of the flat vector.
func (r *run) trainables() (params []checkpoint.Param) {
	for _, p := range r.base.Trainables {
		params = append(params, checkpoint.Param{Name: p.Name, Shape: p.Shape})
	}
	return params
}

// putInitAdapter uploads the initial adapter to the store, under its hash. Nodes load it
// from there.
func (r *run) putInitAdapter(ctx context.Context) error {
	if r.initAdapter.File == "" {
		return nil
	}
	return inputs.Put(ctx, r.store, checkpoint.InitKey(r.initAdapter.SHA256), strings.NewReader(r.initAdapter.File), int64(len(r.initAdapter.File)))
}
