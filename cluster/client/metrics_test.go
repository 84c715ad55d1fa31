package client

import (
	"testing"

	"carillon/train"
)

func TestARepeatedStepHasTheMetricsOfTheLaterRoster(t *testing.T) {
	lost := []byte(`{"step":7,"loss":1,"roster":{"incarnation":1,"count":1}}` + "\n")
	repeated := []byte(`{"step":7,"loss":2,"roster":{"incarnation":1,"count":2}}` + "\n")

	for _, answers := range [][][]byte{{lost, repeated}, {repeated, lost}} {
		lines := map[uint64]train.Metrics{}
		if _, err := mergeMetrics(lines, answers, 0); err != nil || lines[7].Loss != 2 {
			t.Errorf("%s: the loss is %v (%v), want 2", answers, lines[7].Loss, err)
		}
	}
}
