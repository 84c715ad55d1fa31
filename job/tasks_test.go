package job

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
	var keys []string
	for _, k := range taskKeys {
		keys = append(keys, k.key)
	}
	for _, row := range tasks {
		if first := FindTask(func(other Task) bool { return other.Code() == row.code }); first != row.name {
			t.Errorf("%s has the code of %s", row.name, first)
		}
		if row.output == 0 || row.hf.Class == "" || row.hf.Pipeline == "" || !slices.Contains(row.metrics, "loss") {
			t.Errorf("%s lacks its output, its names in transformers, or the loss among its metrics: %+v", row.name, row)
		}
		for _, key := range row.keys {
			if !slices.Contains(keys, key) {
				t.Errorf("%s accepts %s, which is not in taskKeys", row.name, key)
			}
		}
	}
}
