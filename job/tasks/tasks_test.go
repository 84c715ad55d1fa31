package tasks

import (
	"slices"
	"testing"
)

// Shards store these codes.
func TestTaskCodesNeverChange(t *testing.T) {
	for code, task := range []Task{"causal_lm", "seq_cls", "regression", "seq2seq_lm", "masked_lm", "multi_label", "token_cls"} {
		if task.Check() != nil || task.Code() != uint32(code) {
			t.Errorf("%s has the code %d, want %d", task, task.Code(), code)
		}
	}
}

func TestTaskRowsAreComplete(t *testing.T) {
	for _, row := range table {
		if first := Find(func(other Task) bool { return other.Code() == row.code }); first != row.name {
			t.Errorf("%s has the code of %s", row.name, first)
		}
		if row.output == 0 || row.hf.Class == "" || row.hf.Pipeline == "" || !slices.Contains(row.metrics, "loss") {
			t.Errorf("%s lacks its output, its names in transformers, or the loss among its metrics: %+v", row.name, row)
		}
		if row.defaults.MinSteps == 0 || (row.example != Single) != (row.groups != nil) {
			t.Errorf("%s lacks its defaults, or its examples do not match its groups: %+v", row.name, row)
		}
	}
}
