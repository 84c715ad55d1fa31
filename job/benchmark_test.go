package job

import (
	"encoding/json"
	"math"
	"os"
	"strings"
	"testing"
)

// benchmarkRun is a line of the results behind docs/guides/settings.md.
type benchmarkRun struct {
	Task, Method, Side string
	Seed               int
	Facts              Facts
	Chosen             benchmarkSettings
}

type benchmarkSettings struct {
	LearningRate   float64 `json:"learning_rate"`
	LRScheduler    string  `json:"lr_scheduler"`
	WarmupRatio    float64 `json:"warmup_ratio"`
	NumEpochs      float64 `json:"num_epochs"`
	Lanes          int     `json:"lanes"`
	MicroBatchSize int     `json:"micro_batch_size"`
	SequenceLen    int     `json:"sequence_len"`
}

// docs/guides/settings.md must describe the defaults of today. If you change them, remove the lines that this test names, and
// run the benchmark again.
func TestBenchmarkHasTodaysDefaults(t *testing.T) {
	const file = "../test/defaults/results.jsonl"
	for i, r := range benchmarkRuns(t, file) {
		if r.Side != "carillon" || r.Method == "feature" { // which has none of these settings
			continue
		}
		r.Facts.Lengths = []int{r.Chosen.SequenceLen}
		s := parsed(t, strings.Replace(small, "lora", r.Method, 1)).Choose(r.Facts)
		if math.Abs(s.LearningRate/r.Chosen.LearningRate-1) < 0.01 { // rounded otherwise
			s.LearningRate = r.Chosen.LearningRate
		}
		r.Chosen.SequenceLen = PaddedLength(r.Chosen.SequenceLen) // more padding teaches the same
		today := benchmarkSettings{s.LearningRate, s.LRScheduler, s.WarmupRatio, s.NumEpochs, s.Lanes, s.MicroBatchSize, s.SequenceLen}
		if today != r.Chosen {
			t.Errorf("%s:%d: %s with %s and seed %d was trained with %+v; today it would be %+v",
				file, i+1, r.Task, r.Method, r.Seed, r.Chosen, today)
		}
	}
}

func benchmarkRuns(t *testing.T, file string) (all []benchmarkRun) {
	f, err := os.Open(file)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for d := json.NewDecoder(f); d.More(); {
		var r benchmarkRun
		if err := d.Decode(&r); err != nil {
			t.Fatalf("%s:%d: %v", file, len(all)+1, err)
		}
		all = append(all, r)
	}
	if len(all) == 0 {
		t.Fatalf("%s has no runs", file)
	}
	return all
}
