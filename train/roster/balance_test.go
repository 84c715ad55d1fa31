package roster

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// Whatever nodes report of their speed, each lane has exactly one member, and none has more than min_nodes allows.
func TestEachLaneIsDealtOnce(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		lanes := rapid.IntRange(1, 40).Draw(t, "lanes")
		nodes := make([]Heartbeat, rapid.IntRange(1, lanes).Draw(t, "nodes"))
		v := &view{policy: Policy{Lanes: lanes, MinNodes: rapid.IntRange(1, len(nodes)).Draw(t, "min_nodes")}}
		for i := range nodes {
			nodes[i].Devices = rapid.IntRange(0, 8).Draw(t, "devices")
			nodes[i].Pace = Pace{rapid.Float64().Draw(t, "lane"), rapid.Float64().Draw(t, "token")}
		}

		var all []int
		for _, m := range v.withLanes(nodes) {
			all = append(all, m.Lanes...)
			if len(m.Lanes) > ceilDiv(lanes, v.policy.MinNodes) {
				t.Errorf("a member has the lanes %v", m.Lanes)
			}
		}

		slices.Sort(all)
		if len(all) != lanes || len(slices.Compact(all)) != lanes {
			t.Errorf("the lanes are %v", all)
		}
	})
}

func TestOnlyWhatBothMeasuresShowCounts(t *testing.T) {
	for _, tt := range []struct {
		name string
		pace Pace
		want float64
	}{
		{"four times slower", Pace{4, 0.04}, 4},
		{"32 times faster", Pace{1.0 / 32, 0.01 / 32}, 1.0 / 32},
		{"a CPU with longer lanes", Pace{3, 0.01}, 1},
		{"a GPU with shorter lanes", Pace{1, 0.03}, 1},
		{"slower, and with longer lanes", Pace{6, 0.02}, 2},
		{"a little slower", Pace{1.2, 0.012}, 1},
		{"not measured", Pace{}, 1},
	} {
		if got := tt.pace.relativeTo(Pace{1, 0.01}); got != tt.want {
			t.Errorf("%s: %v, want %v", tt.name, got, tt.want)
		}
	}
}

func TestNoMemberLeavesForALongerStep(t *testing.T) {
	for _, tt := range []struct {
		name    string
		seconds []float64 // time per lane of the members n1 and n2, and of a spare
		leaves  bool
	}{
		{name: "it helps a little", seconds: []float64{1, 1.85}},
		{name: "it does not help", seconds: []float64{1, 2.1}, leaves: true},
		{name: "the spare is faster", seconds: []float64{1, 1.85, 1}, leaves: true},
		{name: "the spare is slower", seconds: []float64{1, 1.6, 3}},
	} {
		var heartbeats []Heartbeat
		for i, seconds := range tt.seconds {
			b := heartbeat(fmt.Sprint("n", i+1), 1, 5)
			b.Pace = Pace{Lane: seconds, Token: seconds}
			heartbeats = append(heartbeats, b)
		}

		p := policy()
		p.Lanes = 2
		p.MinNodes = 1
		p.MaxNodes = 2
		cur := rosterOf(1, 0, "n1", "n2")
		for i := range cur.Members {
			cur.Members[i].Lanes = []int{i}
		}

		if next, why := newView(start, cur, heartbeats, p).rebalance(); next.IsStraggler("n2") != tt.leaves {
			t.Errorf("%s: the members are %s (%s)", tt.name, names(next), why)
		}
	}
}

// A third of 256 nodes does not reach the rest. The roster must fit into a message of 2 MiB with room to spare.
func TestFailuresOfASplitNetworkAreShort(t *testing.T) {
	var all, back Failures
	for from := range 85 {
		for to := 85; to < 256; to++ {
			all = append(all, Failure{From: fmt.Sprint("gpu-", from), To: fmt.Sprint("gpu-", to), Time: start, Count: 2})
		}
	}

	text, err := json.Marshal(all)
	if err == nil {
		err = json.Unmarshal(text, &back)
	}
	if err != nil || len(text) > 1<<18 || !reflect.DeepEqual(back, all) {
		t.Errorf("%d failures take %d bytes, and %d come back: %v", len(all), len(text), len(back), err)
	}
}
