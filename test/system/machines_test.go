package system

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/cluster/api"
	"carillon/internal/testtool"
	"carillon/job"
	"carillon/run"
)

// layout describes equal machines, and the faults that they have.
type layout struct {
	machines int
	backend  string
	drills   string
	fails    string // the value of backend.FailureEnv
}

func (l layout) newRun(t *testing.T, s job.Spec) *testRun {
	t.Setenv(backend.FailureEnv, l.fails)
	r := newRun(t, s, l.machines, l.drills)
	r.Backend = l.backend
	r.note = func(string) {}
	return r
}

// checkLayouts trains a job in each layout, and compares it with a run on a single device.
func checkLayouts(t *testing.T, s job.Spec, layouts ...layout) outcome {
	alone, want := layout{machines: 1, backend: "fakegpu"}.newRun(t, s).runToEnd(t)
	for _, l := range layouts {
		r := l.newRun(t, s)
		res, got := r.runToEnd(t)
		t.Logf("%s, %+v: sha256 %.16s, %.2f of one device's memory, %.2f without the devices' own", s.Method, l, got.adapter,
			float64(res.PeakBytes)/float64(alone.PeakBytes), hostBytes(t, res)/hostBytes(t, alone))

		log := firstNodeLog(t, res)
		warned := slices.ContainsFunc(res.Warnings, func(text string) bool {
			return strings.HasPrefix(text, "n1 continues with 3 of its 4 devices")
		})
		logged := strings.Contains(log, "device=1 left=3")
		losesDevice := l.fails != ""
		if got != want || warned != losesDevice || logged != losesDevice {
			t.Errorf("%+v: %v, %q; want %v, and a lost device only if one fails. Its log:\n%s", l, got, res.Warnings, want, log)
		}
	}
	return want
}

// hostBytes returns a node's peak memory without that of its fake GPU devices, which are in the host's memory, too.
func hostBytes(t *testing.T, res *run.Run) float64 {
	log := firstNodeLog(t, res)
	bytes := float64(res.PeakBytes)
	for _, m := range regexp.MustCompile(`device memory in bytes.* peak=(\d+)`).FindAllStringSubmatch(log, -1) {
		bytes -= must(strconv.ParseFloat(m[1], 64))
	}
	return bytes
}

func TestAMachineIsOneNode_XLA(t *testing.T) {
	testtool.Long(t)
	backendtest.XLA(t)

	s := spec(t, append([]string{"bf16=true"}, long...)...)
	want := checkLayouts(t, s,
		layout{machines: 1, backend: "fakegpu:4", fails: "1@40"},
		layout{machines: 2, backend: "fakegpu:2", drills: "kill=n2@5,join=n3@7"})

	c := startCluster(t)
	c.machine("m1", "fakegpu:3")
	c.machine("m2", "fakegpu:1")
	s.Nodes = 2

	got := c.submit("one", s)
	c.until("four of five lanes are on the machine with three devices", func(s api.Status) bool {
		return slices.ContainsFunc(s.Nodes, func(n api.NodeStatus) bool { return n.Name == "m1" && len(n.Lanes) == 4 })
	})
	want.check(t, testtool.Receive(t, got))
}

// With a model of this size, the devices quantize their own lanes, one gradient bucket at a time.
func TestMachinesTrainALargeModel_XLA(t *testing.T) {
	needFakeGPU(t)
	checkLayouts(t, randomLlama(t, 1024, 1536, 8, "lanes=4"),
		layout{machines: 1, backend: "fakegpu:4"},
		layout{machines: 2, backend: "fakegpu:2", drills: "kill=n2@2"},
		layout{machines: 4, backend: "fakegpu"},
		layout{machines: 1, backend: "fakegpu:4", fails: "1@110"})
}
