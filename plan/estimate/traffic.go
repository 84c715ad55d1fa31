package estimate

import (
	"fmt"

	"github.com/dustin/go-humanize"

	"carillon/allreduce"
	"carillon/job"
	"carillon/plan"
)

// Traffic is what the nodes of a job send to each other.
type Traffic struct {
	Nodes int     // the number of nodes that have a lane
	Bytes float64 // the most bytes that a node sends in a step; 0 for a single node
	Steps uint64  // the number of steps of the job; 0 if unknown
}

// TrafficOf returns the traffic of a plan on the given number of nodes.
func TrafficOf(p *plan.Plan, nodes int) (t Traffic, err error) {
	if p.Spec.IsFitted() || nodes < 2 {
		return t, nil
	}

	t, err = newTraffic(p.Spec.AllReduce, p.Spec.Lanes, p.Base.TrainableSize, nodes)
	if p.HasData() {
		t.Steps = p.Steps()
	}
	return t, err
}

func newTraffic(keys job.AllReduce, lanes, parameters, nodes int) (t Traffic, err error) {
	q, err := allreduce.NewQuantizer(allreduce.Codec(keys.Compression), lanes)
	if err != nil {
		return t, err
	}
	alg, err := allreduce.ParseAlgorithm(keys.Algorithm)
	if err != nil {
		return t, err
	}

	t.Nodes = min(nodes, lanes)
	t.Bytes = allreduce.MaxBytesSent(alg, q, t.Nodes, parameters)
	return t, nil
}

// String describes the bytes that are sent per step.
func (t Traffic) String() string {
	if t.Bytes == 0 {
		return "nothing, with one node"
	}
	return fmt.Sprintf("up to %s per node per step, %s for %d nodes",
		humanize.Bytes(uint64(t.Bytes)), humanize.Bytes(uint64(t.Bytes*float64(t.Nodes))), t.Nodes)
}

const (
	zones         = 3    // the number of zones over which a cloud spreads machines by default
	zonePrice     = 0.02 // US dollars for a GB from one zone to another: AWS charges 0.01 at each end
	leastZoneCost = 1    // the cost of a job in US dollars below which there is no warning
)

// zoneCost returns the price of one step's traffic in US dollars, if the nodes are spread evenly over the zones.
func (t Traffic) zoneCost() float64 {
	if t.Nodes < 2 {
		return 0
	}

	// Count the pairs of a sender and a receiver that are in different zones. Each node is assumed to send an equal share
	// of its bytes to every other node.
	pairs := 0
	for zone := range zones {
		inZone := (t.Nodes + zone) / zones
		pairs += inZone * (t.Nodes - inZone)
	}
	return float64(pairs) * t.Bytes / float64(t.Nodes-1) / 1e9 * zonePrice
}

// Warning says what the job's traffic would cost if its machines were in different availability zones. It returns ""
// if the cost is negligible. Pass 0 for stepSeconds if the duration of a step is unknown.
func (t Traffic) Warning(stepSeconds float64) string {
	all := t.zoneCost() * float64(t.Steps)
	if all < leastZoneCost {
		return ""
	}

	cost := "$" + humanize.Comma(int64(all+0.5))
	if stepSeconds > 0 {
		cost += fmt.Sprintf(" ($%.2f an hour)", t.zoneCost()*3600/stepSeconds)
	}
	return fmt.Sprintf("keep the machines in one zone: across %d zones, at AWS's $%.2f per GB, the job's gradients would cost up to %s",
		zones, zonePrice, cost)
}
