package estimate

import (
	"strings"
	"testing"
)

func TestCostBetweenZones(t *testing.T) {
	// The numbers of nodes per zone are 1+1, 1+1+1 and 3+3+2.
	for nodes, crossing := range map[int]float64{2: 1, 3: 1, 8: 0.75} {
		checkNear(t, "dollars of a step", Traffic{Nodes: nodes, Bytes: 14e9}.zoneCost(), float64(nodes)*14*crossing*0.02, 1e-9)
	}

	large := Traffic{Nodes: 8, Bytes: 14e9, Steps: 1000}
	for seconds, want := range map[float64]string{0: "up to $1,680", 22.4: "up to $1,680 ($270.00 an hour)"} {
		if got := large.Warning(seconds); !strings.HasSuffix(got, want) {
			t.Errorf("the warning is %q, want one that ends with %q", got, want)
		}
	}

	for _, cheap := range []Traffic{{}, {Nodes: 1, Steps: 1000}, {Nodes: 8, Bytes: 1e6, Steps: 1000}} {
		if got := cheap.Warning(1); got != "" {
			t.Errorf("%+v has the warning %q", cheap, got)
		}
	}
}

func TestNodesWithoutALaneSendNothing(t *testing.T) {
	p := llama1B(t, "lanes=2")
	two, err := TrafficOf(p, 2)
	if err != nil || two.Bytes == 0 || two.Steps != 100 {
		t.Fatalf("%+v, %v", two, err)
	}
	if many, err := TrafficOf(p, 50); err != nil || many != two {
		t.Errorf("50 nodes with two lanes send %+v (%v), and two nodes %+v", many, err, two)
	}
}
