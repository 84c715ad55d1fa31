package job

import (
	"encoding/csv"
	"math"
	"os"
	"strconv"
	"testing"
)

// columns are the fixture's schedules, with a peak of 0.01.
var columns = map[string]struct {
	Optimization
	total uint64
}{
	"constant":               {Optimization{LRScheduler: "constant"}, 100},
	"constant_warmup10":      {Optimization{LRScheduler: "constant", WarmupSteps: 10}, 100},
	"linear_warmup10":        {Optimization{LRScheduler: "linear", WarmupSteps: 10}, 100},
	"linear_warmup0":         {Optimization{LRScheduler: "linear"}, 100},
	"linear_warmup2_total10": {Optimization{LRScheduler: "linear", WarmupSteps: 2}, 10},
	"cosine_warmup10":        {Optimization{LRScheduler: "cosine", WarmupSteps: 10}, 100},
	"cosine_warmup0":         {Optimization{LRScheduler: "cosine"}, 100},
	"cosine_min0.1_warmup10": {Optimization{LRScheduler: "cosine_with_min_lr", WarmupSteps: 10, MinLRRatio: 0.1}, 100},
	"wsd_cosine":             {stableFor70("cosine", 0), 100},
	"wsd_linear_min0.1":      {stableFor70("linear", 0.1), 100},
	"wsd_1-sqrt_min0.25":     {stableFor70("1-sqrt", 0.25), 100},
}

func stableFor70(decayType string, minimum float64) Optimization {
	return Optimization{LRScheduler: "warmup_stable_decay", WarmupSteps: 10, NumDecaySteps: 20, DecayType: decayType, MinLRRatio: minimum}
}

func TestSchedulesAreThoseOfTransformers(t *testing.T) {
	file, err := os.Open("testdata/schedules.csv")
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()

	rows, err := csv.NewReader(file).ReadAll()
	if err != nil {
		t.Fatal(err)
	}

	for column, name := range rows[0][1:] {
		c, ok := columns[name]
		if !ok {
			t.Errorf("no schedule for column %s", name)
			continue
		}
		s := Spec{Optimization: c.Optimization}
		s.LearningRate = 0.01

		for step, row := range rows[1:] {
			want, err := strconv.ParseFloat(row[column+1], 64)
			if err != nil {
				t.Fatal(err)
			}
			if got := s.LearningRateAt(uint64(step), c.total); math.Abs(got-want) > 1e-15 {
				t.Errorf("%s at step %d: %v, want %v", name, step, got, want)
			}
		}
	}
}

func TestWarmupRatioIsAShareOfAllSteps(t *testing.T) {
	for _, tt := range []struct {
		keys  Optimization
		total uint64
		top   uint64 // first step at the peak
	}{
		{Optimization{WarmupRatio: 0.03}, 200, 6},
		{Optimization{WarmupRatio: 0.03}, 201, 7}, // rounded up, as transformers does
		{Optimization{WarmupRatio: 0.5, WarmupSteps: 4}, 200, 4},
		{Optimization{}, 200, 0},
	} {
		tt.keys.LRScheduler = "constant"
		tt.keys.LearningRate = 1
		s := Spec{Optimization: tt.keys}

		peaksEarlier := tt.top > 0 && s.LearningRateAt(tt.top-1, tt.total) >= 1
		if s.LearningRateAt(tt.top, tt.total) != 1 || peaksEarlier {
			t.Errorf("ratio %v, steps %d, of %d: %v at step %d; want the peak there first",
				tt.keys.WarmupRatio, tt.keys.WarmupSteps, tt.total, s.LearningRateAt(tt.top, tt.total), tt.top)
		}
	}
}
