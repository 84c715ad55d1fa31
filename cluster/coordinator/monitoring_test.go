package coordinator

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"carillon/cluster/api"
	"carillon/cluster/pki/pkitest"
	"carillon/cluster/schedule"
	"carillon/cluster/wire"
	"carillon/internal/testtool"
	"carillon/job"
)

var withPrometheus = flag.Bool("prometheus", false, "run the program prometheus (make e2e SUITE=monitoring)")

const monitoringDir = "../../deploy/monitoring/"

func readText(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestDeploymentsNameOnlyMetricsThatExist(t *testing.T) {
	t.Parallel()
	g := NewGauges()
	g.Register(newTestCluster(t, pkitest.New(t), "c1").leader().coordinator())
	descs := make(chan *prometheus.Desc, 1000)
	all := ""
	g.registry.Describe(descs)
	for len(descs) > 0 {
		all += (<-descs).String()
	}

	for _, file := range []string{
		"alerts.yaml", "alerts_test.yaml", "dashboard.json", "../kubernetes/keda.yaml", "../terraform/aws/coordinator.yaml.tftpl",
		"../../docs/cluster/operations.md",
	} {
		names := regexp.MustCompile(`carillon_\w+`).FindAllString(readText(t, monitoringDir+file), -1)
		if len(names) == 0 {
			t.Errorf("%s names no metric", file)
		}
		for _, name := range names {
			if !strings.Contains(all, `fqName: "`+name+`"`) {
				t.Errorf("%s names %s, which no coordinator reports", file, name)
			}
		}
	}
}

// Every query of the dashboard has data, and KEDA's has none without a leader.
func TestPrometheusScrapesACoordinator(t *testing.T) {
	if !*withPrometheus {
		t.Skip("with -prometheus only (make e2e SUITE=monitoring)")
	}

	c := newTestCluster(t, nil, "c1")
	id := job.NewNodeID("n1")
	machine := c.control(id)
	beat := func() {
		c.sendMachineHeartbeat(machine, wire.MachineHeartbeat{ID: id, State: "working", Offer: schedule.Offer{Kind: "cuda NVIDIA A10G"}})
	}
	beat()
	c.submit(wire.JobInfo{ID: "j", Spec: testSpec(t, func(s *job.Spec) { s.Lanes, s.Nodes = 2, 1 }), Steps: 20})
	n1 := c.node("n1", func(hb *wire.NodeHeartbeat) { hb.Kind = "cuda NVIDIA A10G" })
	c.awaitSamples(map[string]float64{"carillon_jobs{state=running}": 1}, beat)
	c.waitForRoster("n1", n1)
	n1.step(1)
	query := startPrometheus(t, c.leader().coordinator())

	var dashboard struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	if err := json.Unmarshal([]byte(readText(t, monitoringDir+"dashboard.json")), &dashboard); err != nil || dashboard.Panels == nil {
		t.Fatalf("the dashboard has no panels: %v", err)
	}

	await := func(expr, want string) {
		testtool.Poll(t, 200*time.Millisecond, time.Minute, expr+" has "+want, func() bool {
			beat()
			return strings.Contains(query(strings.ReplaceAll(expr, "$__range", "1h")), want)
		})
	}
	for _, p := range dashboard.Panels {
		for _, target := range p.Targets {
			await(target.Expr, `"value"`)
		}
	}

	wanted := regexp.MustCompile(`query: (.*)`).FindStringSubmatch(readText(t, monitoringDir+"../kubernetes/keda.yaml"))[1]
	await(wanted, `,"2"]`)
	if err := c.request(api.VerbStop, api.StopRequest{Job: "j", Discard: true}, nil); err != nil {
		t.Fatal(err)
	}
	await(wanted, `,"0"]`)

	c.leader().stop()
	beat = func() {}
	await(wanted, `"result":[]`)
	await(`ALERTS{alertname="CarillonNoLeader"}`, `"value"`)
}

// startPrometheus scrapes a coordinator with the rules of deploy/, and returns a function that answers a query in JSON.
func startPrometheus(t *testing.T, c *Coordinator) (query func(string) string) {
	g := NewGauges()
	dir := t.TempDir()
	addrs := testtool.FreePorts(t, 2)
	g.Register(c)

	l, err1 := net.Listen("tcp", addrs[0])
	rules, err2 := filepath.Abs(monitoringDir + "alerts.yaml")
	err3 := os.WriteFile(filepath.Join(dir, "prometheus.yml"), fmt.Appendf(nil, `global: {scrape_interval: 1s, evaluation_interval: 1s}
rule_files: [%q]
scrape_configs: [{job_name: carillon, static_configs: [{targets: [%q]}]}]`, rules, addrs[0]), 0o644)

	cmd := testtool.Command(t, "prometheus", "--config.file=prometheus.yml", "--storage.tsdb.path=data", "--log.level=warn",
		"--web.listen-address="+addrs[1])
	cmd.Dir = dir
	cmd.Stderr = t.Output()
	if err := errors.Join(err1, err2, err3, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	go g.Serve(t.Context(), l)

	return func(expr string) string {
		r, err := http.PostForm("http://"+addrs[1]+"/api/v1/query", url.Values{"query": {expr}})
		if err != nil { // Prometheus is still starting.
			return ""
		}
		defer r.Body.Close()
		text, _ := io.ReadAll(r.Body)
		return string(text)
	}
}
