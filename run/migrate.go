package run

import (
	"encoding/json"
	"fmt"
	"os"

	"carillon/job"
	"carillon/shard"
)

// This file converts the run directories of earlier programs as they are read.

// migrate completes a record that has no lineage, as far as the run's files allow.
func (r *Run) migrate() {
	if r.Lineage.EpochRows > 0 || r.Examples == nil {
		return
	}

	// Only packing and weighted sampling give an epoch another number of rows.
	r.Lineage.EpochRows = r.Examples.Train

	f, err := os.Open(r.Path(DataFile))
	if err != nil {
		return
	}
	defer f.Close()

	if summary, err := shard.Summarize(f); err == nil && summary.Hash.String() == r.DataSHA256 {
		r.Lineage.EpochRows = summary.EpochLen
	}
}

// recipeMigration returns the changes that make the run's saved recipe agree with its spec, where reading has converted that.
func (r *Run) recipeMigration() (changes []string) {
	var converted job.Spec
	var stored struct {
		WatchPoints int     `json:"watch_points"`
		AdamEpsilon float64 `json:"adam_epsilon"`
	}
	if json.Unmarshal(r.Origin.Spec, &converted) != nil || json.Unmarshal(r.Origin.Spec, &stored) != nil {
		return nil
	}

	if converted.WatchPoints != stored.WatchPoints {
		changes = append(changes, fmt.Sprint("watch_points=", converted.WatchPoints))
	}
	if converted.AdamEpsilon != stored.AdamEpsilon {
		changes = append(changes, fmt.Sprint("adam_epsilon=", converted.AdamEpsilon))
	}
	return changes
}
