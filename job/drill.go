package job

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Drill is a scripted test of fault tolerance: at a given step, a process is killed or a new node joins.
type Drill struct {
	Kind   string `json:"kind"`             // DrillKill or DrillJoin
	Target string `json:"target"`           // a node's name, such as n1, or DrillCoordinator
	Step   uint64 `json:"step"`             // kill during this step, or let the node join after it
	During string `json:"during,omitempty"` // the phase in which a node is killed; "" means before the all-reduce
}

// The values of Drill.Kind.
const (
	DrillKill = "kill"
	DrillJoin = "join"
)

// DrillCoordinator is the Drill.Target that names a coordinator instead of a node.
const DrillCoordinator = "coordinator"

// The phases of a step in which a drill can kill a node. DuringForward includes the sampling of answers, and exists
// only for tasks with groups, such as DPO and GRPO. DuringGather is the all-gather in which the nodes exchange their
// lanes' outputs. It exists only for tasks whose loss compares the rows of all lanes, and for DPO before a step that repeats a pair.
const (
	DuringForward  = "forward"
	DuringGather   = "gather"
	DuringBackward = "backward"
)

func (d Drill) String() string {
	return strings.TrimSuffix(fmt.Sprintf("%s=%s@%d:%s", d.Kind, d.Target, d.Step, d.During), ":")
}

// ParseDrills reads a list such as kill=n2@7,join=n4@12,kill=coordinator@9,kill=n3@15:backward.
func ParseDrills(s string) ([]Drill, error) {
	var drills []Drill
	for item := range strings.SplitSeq(s, ",") {
		item = strings.TrimSpace(item)
		if item == "" {
			continue
		}

		d, err := parseDrill(item)
		if err != nil {
			return nil, fmt.Errorf("drill %q: %w", item, err)
		}
		drills = append(drills, d)
	}

	return drills, nil
}

func parseDrill(s string) (Drill, error) {
	kind, rest, _ := strings.Cut(s, "=")
	target, when, ok := strings.Cut(rest, "@")
	if !ok || (kind != DrillKill && kind != DrillJoin) {
		return Drill{}, fmt.Errorf("expected kill=NODE@STEP, kill=coordinator@STEP or join=NODE@STEP, for instance kill=n2@7")
	}

	step, during, hasPhase := strings.Cut(when, ":")
	phases := []string{DuringForward, DuringGather, DuringBackward}
	killsNode := kind == DrillKill && target != DrillCoordinator
	if hasPhase && (!killsNode || !slices.Contains(phases, during)) {
		return Drill{}, fmt.Errorf("phase %q: expected one of %q, when a node is killed", during, phases)
	}

	n, err := strconv.ParseUint(step, 10, 32)
	if err != nil || n == 0 {
		return Drill{}, fmt.Errorf("step %q: expected a number from 1", step)
	}

	if target == DrillCoordinator && kind == DrillJoin {
		return Drill{}, fmt.Errorf("only nodes join")
	}
	if target != DrillCoordinator && !isNodeName(target) {
		return Drill{}, fmt.Errorf("target %q: expected coordinator, or a node such as n2", target)
	}

	return Drill{Kind: kind, Target: target, Step: n, During: during}, nil
}

func isNodeName(s string) bool {
	n, err := strconv.ParseUint(strings.TrimPrefix(s, "n"), 10, 16)
	return err == nil && n > 0 && strings.HasPrefix(s, "n")
}
