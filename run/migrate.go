package run

import (
	"encoding/json"
	"fmt"

	"carillon/job"
	"carillon/shard"
)

// This file converts the run directories of earlier programs as they are read.

// CompleteLineage gives a record without a lineage the counts that a fork compares, as far as the run's files allow. The hashes of the
// two sides of the split stay empty: ExamplesSHA256 covers both.
func (r *Run) CompleteLineage() {
	if r.Lineage.EpochRows > 0 || r.Examples == nil {
		return
	}

	set, err := shard.OpenAs(r.Path(DataFile), r.DataSHA256)
	if err != nil {
		r.Lineage.EpochRows = r.Examples.Train // Only packing and weighted sampling give an epoch another number of rows.
		return
	}
	defer set.Close()

	r.Lineage.EpochRows = set.EpochLen()
	for i := range set.ValidationLen() {
		for _, row := range set.Validation(i).Rows(r.Task) {
			r.Lineage.ValidationTokens += len(row.Tokens)
		}
	}
}

// recipeMigration returns the changes that make the run's saved recipe agree with its spec, as that is read today.
func (r *Run) recipeMigration() (changes []string) {
	var converted job.Spec
	var stored struct {
		WatchPoints int     `json:"watch_points"`
		AdamEpsilon float64 `json:"adam_epsilon"`
		PaddingFree *bool   `json:"padding_free"`
		Layout      any     `json:"layout"`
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

	// The earliest recipes leave this key out if it is false. It would now follow the device.
	if checkpointing := converted.GradientCheckpointing; stored.PaddingFree == nil && checkpointing != nil && !*checkpointing {
		changes = append(changes, "gradient_checkpointing=false")
	}

	// The recipes from before the layout have false as this key's default. It now follows the device.
	if stored.Layout == nil && converted.FlashAttention == nil {
		changes = append(changes, "flash_attention=null")
	}
	return changes
}
