package system

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"carillon/cluster/api"
	"carillon/internal/testing/backendtest"
	"carillon/internal/testing/testtool"
	"carillon/job"
	"carillon/model/backend"
	"carillon/run"
)

// layout is a number of machines with as many devices each, and what happens to them.
type layout struct {
	machines int
	backend  string
	drills   string
	fails    string // see backend.FailureEnv
}

func (l layout) trial(t *testing.T, s job.Spec) *trial {
	t.Setenv(backend.FailureEnv, l.fails)
	r := start(t, s, l.machines, l.drills)
	r.Backend = l.backend
	r.note = func(string) {}
	return r
}

// checkLayouts compares jobs on machines with several devices with one on a single device.
func checkLayouts(t *testing.T, s job.Spec, layouts ...layout) outcome {
	alone, want := layout{1, "fakegpu", "", ""}.trial(t, s).runToEnd(t)
	for _, l := range layouts {
		r := l.trial(t, s)
		res, got := r.runToEnd(t)
		t.Logf("%s, %+v: sha256 %.16s, %.2f of one device's memory, %.2f without the devices' own", s.Method, l, got.adapter,
			float64(res.PeakBytes)/float64(alone.PeakBytes), hostBytes(t, res)/hostBytes(t, alone))
		log, err := os.ReadFile(filepath.Join(res.Dir, run.LogDir, "n1.log"))
		warned := slices.ContainsFunc(res.Warnings, func(text string) bool {
			return strings.HasPrefix(text, "n1 continues with 3 of its 4 devices")
		})
		if got != want || err != nil || warned != (l.fails != "") || strings.Contains(string(log), "device=1 left=3") != (l.fails != "") {
			t.Errorf("%+v: %v, %q, %v; want %v, and a lost device only if one fails. Its log:\n%s", l, got, res.Warnings, err, want, log)
		}
	}
	return want
}

// hostBytes returns a node's peak memory without that of its fake GPU devices, which are in the host's memory, too.
func hostBytes(t *testing.T, res *run.Run) float64 {
	log, err := os.ReadFile(filepath.Join(res.Dir, run.LogDir, "n1.log"))
	if err != nil {
		t.Fatal(err)
	}
	bytes := float64(res.PeakBytes)
	for _, m := range regexp.MustCompile(`device memory in bytes.* peak=(\d+)`).FindAllSubmatch(log, -1) {
		peak, _ := strconv.ParseFloat(string(m[1]), 64) // it is digits
		bytes -= peak
	}
	return bytes
}

func TestAMachineIsOneNode(t *testing.T) {
	testtool.Long(t)
	backendtest.CPU(t)
	s := spec(t, append([]string{"bf16=true"}, long...)...)
	want := checkLayouts(t, s, layout{1, "fakegpu:4", "", "1@40"}, layout{2, "fakegpu:2", "kill=n2@5,join=n3@7", ""})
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

// These devices round their own lanes, part by part.
func TestMachinesTrainALargeModel(t *testing.T) {
	needFakeGPU(t)
	checkLayouts(t, randomLlama(t, 1024, 1536, 8, "lanes=4"),
		layout{1, "fakegpu:4", "", ""}, layout{2, "fakegpu:2", "kill=n2@2", ""}, layout{4, "fakegpu", "", ""},
		layout{1, "fakegpu:4", "", "1@110"})
}
