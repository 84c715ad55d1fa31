package data

import (
	"strings"
	"testing"

	"carillon/job"
)

// Guess sees only the first records, Resolve all of them.
func TestGuessAgreesWithResolve(t *testing.T) {
	pairs := file(t, "pairs.jsonl", `{"prompt": "a", "completion": "b"}`+"\n"+`{"prompt": "c", "completion": "d"}`+"\n")
	classes := file(t, "classes.csv", "text,label\nfine,good\nsad,bad\nwell,good\npoor,bad\n")
	numbers := file(t, "numbers.csv", "text,score\nfine,1.5\nsad,2\n")
	answers := file(t, "answers.jsonl", `{"source": "a", "target": "b"}`+"\n")
	for _, tt := range []struct {
		paths          []string
		encoderDecoder bool
		want           string
	}{
		{[]string{pairs}, false, job.CausalLM},
		{[]string{pairs}, true, job.Seq2SeqLM},
		{[]string{answers}, false, job.CausalLM},
		{[]string{answers}, true, job.Seq2SeqLM},
		{[]string{classes}, false, job.SeqCls},
		{[]string{numbers}, false, job.Regression},
		{[]string{GoStd}, false, job.CausalLM},
		{[]string{pairs, answers}, false, job.CausalLM},
	} {
		var spec job.Spec
		for _, p := range tt.paths {
			spec.Datasets = append(spec.Datasets, job.Dataset{Path: p})
		}
		guessed, err := Guess(t.Context(), spec, tt.encoderDecoder)
		got := guessed.TaskType
		if err != nil || got != tt.want {
			t.Errorf("%q: %q (%v), want %s", tt.paths, got, err, tt.want)
		}
		if tt.paths[0] == GoStd {
			continue // takes a second to read
		}
		data, err := Load(t.Context(), spec, nil)
		if err != nil {
			t.Fatal(err)
		}
		if resolved, err := data.Resolve(spec, tt.encoderDecoder); err != nil || resolved.TaskType != got {
			t.Errorf("%q: Resolve finds %q (%v), Guess %s", tt.paths, resolved.TaskType, err, got)
		}
	}
}

func TestGuessErrors(t *testing.T) {
	pairs := file(t, "pairs.jsonl", `{"prompt": "a", "completion": "b"}`+"\n")
	classes := file(t, "classes.csv", "text,label\nfine,good\nsad,bad\n")
	for _, tt := range []struct {
		spec job.Spec
		want string
	}{
		{job.Spec{Datasets: []job.Dataset{{Path: pairs}, {Path: classes}}}, "for two tasks"},
		{job.Spec{Datasets: []job.Dataset{{Path: pairs}}, TestDatasets: []job.Dataset{{Path: "nowhere.csv"}}}, "test_datasets[0] nowhere.csv: "},
		{job.Spec{Datasets: []job.Dataset{{Path: file(t, "none.jsonl", "")}}}, "none.jsonl: empty"},
		{job.Spec{Datasets: []job.Dataset{{Path: pairs}}, TaskType: job.SeqCls}, "the data is for causal_lm"},
		{job.Spec{Datasets: []job.Dataset{{Path: classes}}, SamplePacking: true}, "sample_packing: true"},
	} {
		if _, err := Guess(t.Context(), tt.spec, false); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%+v: error %v, want one with %q", tt.spec.Datasets, err, tt.want)
		}
	}
}
