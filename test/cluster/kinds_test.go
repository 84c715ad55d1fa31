package cluster

import (
	"bytes"
	"encoding/json"
	"os"
	"runtime"
	"strings"
	"testing"

	"carillon/run"
)

// Three nodes give the bits of one undisturbed node, although one of them is limited to AVX2 and a single core, and
// another is killed.
func TestMachinesOfTwoKinds(t *testing.T) {
	if !*full || runtime.GOARCH != "amd64" {
		t.Skip("with -cluster only (make e2e SUITE=cluster), on x86-64")
	}

	c := start(t)
	recipe := []string{"recipes/demo.yaml", "--json", "--set", "max_steps=60"}
	c.startNode("n1")
	c.startNode("n3")
	h := c.hosts["n2"]
	c.startNodeWith("n2", []string{"CARILLON_MAX_ISA=avx2", "GOMAXPROCS=1"}, append(h.listen(7402), "--advertise", h.ip)...)

	var out bytes.Buffer
	submit := append([]string{c.bin, "submit", "--wait", "--set", "min_nodes=2", "--out", c.path("out")}, recipe...)
	c.job = c.runLocal("submit", &out, submit...)

	c.await("step 4 on three nodes", func() bool {
		s := c.status()
		return s.Step >= 4 && len(s.Roster.Members) == 3
	})
	c.running["n3"].kill()
	c.await("the end", func() bool { return c.job.ended(0) })

	var res run.Run
	if err := json.Unmarshal(out.Bytes(), &res); err != nil || !strings.Contains(strings.Join(res.Rosters, "\n"), "n3 is lost") {
		t.Fatalf("submit printed %q, want a result for which n3 is lost; error %v", out.String(), err)
	}
	if log, err := os.ReadFile(c.running["n2"].log); !bytes.Contains(log, []byte("1 thread and avx2")) {
		t.Errorf("n2 has not used 1 thread and avx2; error %v", err)
	}
	c.compare(res, recipe)
}
