package job

import (
	"encoding/json"
	"slices"
)

// This file converts the specs that earlier programs have stored. They have the same version, and lack only fields whose zero value
// means what those programs did. But they may have values that are no longer valid.

// MinAdamEpsilon is the smallest adam_epsilon. A smaller one would magnify the gradients whose second moment is flushed to zero
// (optim.Tiny).
const MinAdamEpsilon = 1e-12

// migrate converts s, which was decoded from text.
func (s *Spec) migrate(text []byte) error {
	var stored struct {
		PaddingFree *bool `json:"padding_free"`
	}
	if err := json.Unmarshal(text, &stored); err != nil {
		return err
	}
	if stored.PaddingFree != nil {
		return nil
	}

	if s.NodesWatch() {
		s.WatchPoints = 0
	}
	if s.AdamEpsilon > 0 {
		s.AdamEpsilon = max(s.AdamEpsilon, MinAdamEpsilon)
	}
	return nil
}

// WithoutNewEncodings returns the datasets of a recipe without the encodings that they lack in saved, which an earlier program has stored.
// That program detected encodings, so the recipe may have needed the key since. It is still the same job.
func WithoutNewEncodings(datasets, saved []Dataset) []Dataset {
	datasets = slices.Clone(datasets)
	for i, s := range saved[:min(len(saved), len(datasets))] {
		if s.Encoding == "" {
			datasets[i].Encoding = ""
		}
	}
	return datasets
}
