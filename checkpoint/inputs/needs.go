package inputs

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"carillon/checkpoint"
	"carillon/job"
	"carillon/objstore"
)

// needs records which inputs the jobs of a store need.
type needs struct {
	inputs     map[string]bool // keys of the needed inputs
	holding    []job.ID        // jobs with a hold that has not ended
	endedHolds []string        // keys of the holds that have ended
}

// readNeeds finds the inputs that holds and manifests name. It reads the holds first: a job stores its manifest
// before its hold is released, so at least one of the two is seen. Holds of the jobs in released count as ended.
func readNeeds(ctx context.Context, store objstore.Store, released []job.ID) (needs, error) {
	n := needs{inputs: map[string]bool{}}
	err := n.addHolds(ctx, store, released)
	if err == nil {
		err = checkpoint.EachManifest(ctx, store, n.addManifest)
	}
	if err != nil {
		return n, fmt.Errorf("cannot tell which inputs are needed, so none is removed: %w", err)
	}
	return n, nil
}

func (n *needs) addHolds(ctx context.Context, store objstore.Store, released []job.ID) error {
	holds, err := readRecords(ctx, store, "", holdKey)
	if err != nil {
		return err
	}

	for _, hold := range holds {
		finished, err := hasFinished(ctx, store, hold)
		if err != nil {
			return err
		}
		n.addHold(hold, finished || slices.Contains(released, hold.job()))
	}
	return nil
}

func (n *needs) addHold(hold record, ended bool) {
	if ended {
		n.endedHolds = append(n.endedHolds, hold.key)
		return
	}

	addAll(n.inputs, hold.Inputs)
	if !slices.Contains(n.holding, hold.job()) {
		n.holding = append(n.holding, hold.job())
	}
}

// addManifest adds the inputs that a resumed job reads from the store. The base model is not among them,
// because each submission uploads it.
func (n *needs) addManifest(m checkpoint.Manifest) error {
	spec, err := specOf(m)
	if err != nil {
		return err
	}

	addAll(n.inputs, DataKeys(m.DataHash, spec.InitSHA256))
	return nil
}

// DataKeys returns the keys of a job's shard and of its initial adapter, by their hashes in hex. initHash is "" without an adapter.
func DataKeys(dataHash, initHash string) []string {
	keys := []string{checkpoint.ShardKey(dataHash)}
	if initHash != "" {
		keys = append(keys, checkpoint.InitKey(initHash))
	}
	return keys
}

// specOf returns a manifest's spec without validating it: another version of the program may have written it.
func specOf(m checkpoint.Manifest) (spec job.Spec, err error) {
	if len(m.Spec) == 0 {
		return spec, nil
	}
	if err := json.Unmarshal(m.Spec, &spec); err != nil {
		return spec, fmt.Errorf("%s: spec: %w", m.Key(), err)
	}
	return spec, nil
}
