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

// needs records which inputs the jobs of a store need. A job needs the inputs of its checkpoints, and those in its
// holds. A hold is a stored list of inputs that protects them while the job is queued or running.
type needs struct {
	inputs     map[string]bool // keys of the needed inputs
	holding    []job.ID        // jobs with a hold that has not ended
	endedHolds []string        // keys of the holds whose job has finished, or that the user has released
}

// readNeeds finds the inputs that are in use: those listed by a checkpoint's manifest or by a hold. The argument
// released lists jobs whose holds the user has given up.
//
// The holds must be read first. A job stores a manifest before it releases its hold, so in this order at least one
// of the two is seen.
func readNeeds(ctx context.Context, store objstore.Store, released []job.ID) (needs, error) {
	const failure = "cannot tell which inputs are needed, so none is removed: %w"

	n := needs{inputs: map[string]bool{}}
	if err := n.addHolds(ctx, store, released); err != nil {
		return n, fmt.Errorf(failure, err)
	}
	if err := checkpoint.EachManifest(ctx, store, n.addManifest); err != nil {
		return n, fmt.Errorf(failure, err)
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

		if finished || slices.Contains(released, hold.job()) {
			n.endedHolds = append(n.endedHolds, hold.key)
			continue
		}

		addAll(n.inputs, hold.Inputs)
		if !slices.Contains(n.holding, hold.job()) {
			n.holding = append(n.holding, hold.job())
		}
	}
	return nil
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

// DataKeys returns the object keys of a job's tokenized dataset and initial adapter, given their hashes in hex.
// initHash is "" if the job starts without an adapter.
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
