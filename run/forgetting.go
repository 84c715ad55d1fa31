package run

import (
	"strings"

	"carillon/job"
	"carillon/metrics"
)

// Forgetting compares a run's result on a watched file with the model that training started from: the adapter of
// init_from, or else the base model.
type Forgetting struct {
	File     string         `json:"file,omitempty"` // or job.WatchGeneral
	Records  int            `json:"records"`
	Examples int            `json:"examples"`           // the records that were measured
	Tokens   int            `json:"tokens,omitempty"`   // with a loss, of a language model
	Cut      int            `json:"cut,omitempty"`      // among Examples
	LeftOut  map[string]int `json:"left_out,omitempty"` // the other records, by reason
	Before   metrics.Values `json:"before,omitempty"`   // nil: training started with a new head
	Drift                   // of the result
	Curve    []Drift        `json:"curve,omitempty"` // of the result and other states, by step; nil if there are no others

	BaseBits    int          `json:"base_bits,omitempty"`   // to which the result's base model is quantized; 0: it is not
	BeforeBits  int          `json:"before_bits,omitempty"` // the same for the model that training started from
	Unquantized *Unquantized `json:"unquantized,omitempty"` // nil: not measured
}

// Unquantized compares a result with its base model before that was quantized.
type Unquantized struct {
	Loss       float64          `json:"loss"`        // of that model
	LossChange metrics.Estimate `json:"loss_change"` // the result's loss minus Loss
}

// Drift is a checkpoint's scores on a watched file.
type Drift struct {
	Step       uint64            `json:"step,omitempty"`
	Values     metrics.Values    `json:"metrics,omitempty"`
	LossChange *metrics.Estimate `json:"loss_change,omitempty"` // the loss minus that before; nil without Before
	KL         *metrics.Estimate `json:"kl,omitempty"`          // KL(before ‖ state) of a language model, in nats per token
}

// Forgets returns the largest growth of the loss on a watched file, or nil if none was measured.
func (r Record) Forgets() (most *float64) {
	for _, f := range r.Forgetting {
		if f.LossChange != nil && (most == nil || f.LossChange.Value > *most) {
			most = new(f.LossChange.Value)
		}
	}
	return most
}

// watchedFiles returns the files that a recipe names in watch.
func watchedFiles(spec job.Spec) (all []job.Dataset) {
	for _, file := range spec.Watched() {
		all = append(all, job.Dataset{Path: file})
	}
	return all
}

// absoluteWatch returns a recipe's watch with paths that work from any directory.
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
