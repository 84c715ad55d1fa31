package run

import (
	"strings"

	"carillon/job"
	"carillon/metrics"
)

// Forgetting measures how much worse a model has become on a watched file, which is one that the recipe key "watch"
// names. It compares the run's result with the starting model: the adapter of init_from, or else the base model.
type Forgetting struct {
	File     string         `json:"file,omitempty"` // a path, or job.WatchGeneral for the built-in sample of English text
	Records  int            `json:"records"`
	Examples int            `json:"examples"`           // the records that were measured
	Tokens   int            `json:"tokens,omitempty"`   // the number of tokens that count in a language model's loss
	Cut      int            `json:"cut,omitempty"`      // the examples that were truncated
	LeftOut  map[string]int `json:"left_out,omitempty"` // the number of skipped records, by reason
	Before   metrics.Values `json:"before,omitempty"`   // the starting model's scores; nil if its head was untrained
	Drift                   // the result's scores
	Curve    []Drift        `json:"curve,omitempty"` // the scores by step; nil if only the exported model was scored

	// BaseBits and BeforeBits are the bits per weight of a quantized base model, for the result and for the starting
	// model. They are 0 without quantization.
	BaseBits    int          `json:"base_bits,omitempty"`
	BeforeBits  int          `json:"before_bits,omitempty"`
	Unquantized *Unquantized `json:"unquantized,omitempty"` // nil if it was not measured
}

// Unquantized compares a result with the unquantized base model.
type Unquantized struct {
	Loss       float64          `json:"loss"`        // the unquantized base model's loss
	LossChange metrics.Estimate `json:"loss_change"` // the result's loss minus Loss
}

// Drift holds a checkpoint's scores on a watched file.
type Drift struct {
	Step       uint64            `json:"step,omitempty"`
	Values     metrics.Values    `json:"metrics,omitempty"`
	LossChange *metrics.Estimate `json:"loss_change,omitempty"` // the loss minus the starting model's; nil if that is unknown
	KL         *metrics.Estimate `json:"kl,omitempty"`          // KL(starting model ‖ checkpoint) of a language model, in nats per token
}

// Forgets returns the largest growth of the loss on a watched file, or nil if none was measured.
func (r Record) Forgets() (largest *float64) {
	for _, f := range r.Forgetting {
		if f.LossChange == nil {
			continue
		}
		if largest == nil || f.LossChange.Value > *largest {
			largest = new(f.LossChange.Value)
		}
	}
	return largest
}

// watchedFiles returns the files in the recipe key "watch".
func watchedFiles(spec job.Spec) (all []job.Dataset) {
	for _, file := range spec.Watched() {
		all = append(all, job.Dataset{Path: file})
	}
	return all
}

// absoluteWatch returns the value of the recipe key "watch", with absolute paths.
func absoluteWatch(spec job.Spec) string {
	files := spec.Watched()
	if spec.Watch == "" || len(files) == 0 {
		return spec.Watch
	}

	for i, d := range withAbsolutePaths(watchedFiles(spec)) {
		if files[i] != job.WatchGeneral {
			files[i] = d.Path
		}
	}
	return strings.Join(files, ",")
}
