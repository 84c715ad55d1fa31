package coordinator

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"carillon/cluster/api"
	"carillon/cluster/ledger"
	"carillon/cluster/pki"
	"carillon/cluster/pki/pkitest"
	"carillon/cluster/schedule"
	"carillon/cluster/wire"
	"carillon/internal/testtool"
	"carillon/job"
	"carillon/objstore"
)

// cluster returns the leader's answer to VerbCluster.
func (c *testCluster) cluster() (status api.ClusterStatus) {
	c.t.Helper()
	if err := c.request(api.VerbCluster, nil, &status); err != nil {
		c.t.Fatal(err)
	}
	return status
}

func names(ps []ledger.Peer) (all []string) {
	for _, p := range ps {
		all = append(all, job.NodeID(p.ID).Name())
	}
	return all
}

func TestCoordinatorsFindEachOther(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, pkitest.New(t), "c1", "c2", "c3")
	status := c.cluster()
	if !slices.Equal(names(status.Coordinators), []string{"c1", "c2", "c3"}) || status.Store != "there" {
		t.Errorf("%+v", status)
	}

	// A restarted coordinator keeps its id, which is in its directory.
	before := status.Coordinators
	other := c.members["c1"]
	if status.Leader == "c1" {
		other = c.members["c2"]
	}
	other.stop()
	other.start()
	testtool.Until(t, "the restarted coordinator votes", func() bool {
		return slices.Equal(c.cluster().Coordinators, before) && other.running()
	})
}

// running reports whether the member knows three voters.
func (m *member) running() bool { return len(m.voters()) == 3 }

// voters returns the ids of the voters that the member knows; none before it has a
// ledger.
func (m *member) voters() []string {
	cc := wire.ControlConfig{Coordinators: []string{"nats://" + m.cfg.Cluster.Listen}, Log: quiet}
	if a := m.cluster.authority; a != nil {
		cc.TLS = a.Identity(m.cluster.t, "coordinator/x").ClientTLS(pki.Coordinator)
	}
	ctl, err := wire.Dial(cc)
	if err != nil {
		return nil
	}
	defer ctl.Close()

	ctx, cancel := context.WithTimeout(m.cluster.t.Context(), 2*time.Second)
	defer cancel()
	answers, err := ctl.RequestAll(ctx, wire.Voters, verbPeerInfo, nil)
	var w peerInfo
	if err != nil || len(answers) != 1 || json.Unmarshal(answers[0], &w) != nil || !w.HasLedger {
		return nil
	}
	return w.Voters
}

// A coordinator that lost its disk comes back under its name, as another voter.
func TestALostDiskIsReplaced(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, nil, "c1", "c2", "c3")
	c.submit(wire.JobInfo{ID: "kept"})
	before := c.cluster()

	lost := c.members["c1"]
	id := before.Coordinators[0].ID
	lost.stop()
	if err := os.RemoveAll(filepath.Join(c.dir, "c1")); err != nil {
		t.Fatal(err)
	}
	lost.start()

	testtool.Until(t, "the new c1 instead of the old one", func() bool {
		now := c.cluster().Coordinators
		if !slices.Equal(names(now), []string{"c1", "c2", "c3"}) || now[0].ID == id {
			return false
		}
		for _, m := range c.members { // Members elect only a coordinator that they know as a voter.
			if !slices.Equal(m.voters(), []string{now[0].ID, now[1].ID, now[2].ID}) {
				return false
			}
		}
		return true
	})

	c.members["c2"].stop() // Now the new c1 is needed for a majority.
	var jobs []api.JobSummary
	if err := c.request(api.VerbJobs, nil, &jobs); err != nil || len(jobs) != 1 || jobs[0].ID != "kept" {
		t.Errorf("%+v, %v; want the job that was there before", jobs, err)
	}
}

// One coordinator is down, and its replacement is started with the name of a healthy one.
func TestANewcomerDoesNotReplaceARunningCoordinator(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, nil, "c1", "c2", "c3")
	before := c.cluster()
	leader := c.members[before.Leader].coordinator()

	for _, running := range before.Coordinators {
		sameName := ledger.Peer{ID: string(job.NewNodeID(job.NodeID(running.ID).Name())), Addr: "127.0.0.1:1"}
		testtool.Until(t, "a report of "+running.ID, func() bool { return leader.hasHeard(ledger.Peer{ID: running.ID}) })

		payload, _ := json.Marshal(sameName)
		if _, err := leader.addNonvoter(payload); err == nil || !strings.Contains(err.Error(), "has the same name or address") {
			t.Errorf("a twin of %s: got %v", running.ID, err)
		}
	}

	if after := c.cluster().Coordinators; !slices.Equal(after, before.Coordinators) {
		t.Errorf("the coordinators are %v; want %v", after, before.Coordinators)
	}
}

// If the first revocation left the revoked coordinator among the voters, the second would end the majority.
func TestRevokedCoordinatorsLeaveTheVoters(t *testing.T) {
	testtool.Long(t)
	t.Parallel()
	c := newTestCluster(t, pkitest.New(t), "c1", "c2", "c3")
	c.awaitReports()
	leader := c.cluster().Leader

	for name := range c.members {
		if name == leader {
			continue
		}
		if err := c.request(api.VerbRevoke, "coordinator/"+name, nil); err != nil {
			t.Fatal(err)
		}
	}

	if now := c.cluster(); !slices.Equal(names(now.Coordinators), []string{leader}) || len(now.Revoked) != 2 {
		t.Errorf("the coordinators are %v, and %v are revoked; want only %s left", now.Coordinators, now.Revoked, leader)
	}
}

func TestARemovedLeaderEnds(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, nil, "c1", "c2", "c3")
	for _, m := range c.members {
		testtool.Until(t, "that "+m.cfg.ID+" votes", m.coordinator().votes)
	}
	checkRemoval(t, c, c.cluster().Leader)
}

func TestARemovedFollowerEnds(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, nil, "c1", "c2", "c3")
	victim := "c1"
	if c.cluster().Leader == "c1" {
		victim = "c2"
	}
	// Wait until the victim is open. Otherwise it may not know yet that it was added, and would join again.
	c.members[victim].coordinator()

	if _, err := c.cluster().CoordinatorID("c9"); err == nil || !strings.Contains(err.Error(), "c9") {
		t.Errorf("a coordinator that does not exist: %v", err)
	}
	checkRemoval(t, c, victim)
}

// A coordinator asks to be promoted whenever it knows no leader. Such a request must not undo its removal.
func TestAPromotionDoesNotUndoARemoval(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, nil, "c1", "c2", "c3")
	for _, m := range c.members {
		testtool.Until(t, "that "+m.cfg.ID+" votes", m.coordinator().votes)
	}
	c.awaitReports()

	victim := "c1"
	if c.cluster().Leader == "c1" {
		victim = "c2"
	}
	follower := c.members[victim].coordinator()
	peer := follower.self()

	// Several requests are in flight all the time.
	ctx, cancel := context.WithCancel(t.Context())
	var requests sync.WaitGroup
	defer requests.Wait()
	defer cancel()
	for range 4 {
		requests.Go(func() {
			for ctx.Err() == nil {
				_, _ = follower.requestPeer(ctx, c.user, verbAddVoter, peer)
			}
		})
	}

	// The victim may notice a removal and end. The other two are a majority without it.
	for range 20 {
		if err := c.request(api.VerbRemove, peer.ID, nil); err != nil {
			t.Fatal(err)
		}
		if answer, err := follower.requestPeer(ctx, c.user, verbAddVoter, peer); string(answer) != removedAnswer {
			t.Fatalf("after its removal, %s gets the answer %q, %v", victim, answer, err)
		}

		if _, err := follower.requestPeer(ctx, c.user, verbAddNonvoter, peer); err != nil {
			t.Fatal(err)
		}
	}
}

// checkRemoval removes one of three coordinators. It must end, and the other two must go on.
func checkRemoval(t *testing.T, c *testCluster, victim string) {
	t.Helper()
	c.awaitReports()

	id, err := c.cluster().CoordinatorID(victim)
	if err != nil {
		t.Fatal(err)
	}
	for range 2 { // The request is repeated, as if the first answer had been lost.
		if err := c.request(api.VerbRemove, id, nil); err != nil {
			t.Fatal(err)
		}
	}

	testtool.Receive(t, c.members[victim].done)
	if err := c.members[victim].err; err == nil || !strings.Contains(err.Error(), "was removed") {
		t.Errorf("it ended with %v, want an error that it was removed", err)
	}
	if now := names(c.cluster().Coordinators); len(now) != 2 || slices.Contains(now, victim) {
		t.Errorf("%v vote", now)
	}
}

// awaitReports waits until each coordinator has heard from all others. Until then, a leader refuses removals, because it cannot
// know that a majority would remain.
func (c *testCluster) awaitReports() {
	for name, m := range c.members {
		coordinator := m.coordinator()
		testtool.Until(c.t, "that "+name+" hears the others", func() bool {
			return len(coordinator.otherReports(time.Now())) == len(c.members)-1
		})
	}
}

// One coordinator of three is no majority, and says so at once.
func TestAMinorityDecidesNothing(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, nil, "c1", "c2", "c3")
	leader := c.cluster().Leader
	for name, m := range c.members {
		if name != leader {
			m.stop()
		}
	}

	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
	defer cancel()
	err := c.user.Order(ctx, admin, api.VerbSubmit, []byte(`{"id":"j"}`))
	if !errors.Is(err, wire.ErrNoLeader) {
		t.Errorf("a minority answers %v, want ErrNoLeader", err)
	}
}

// sendHeartbeat sends until the cluster answers.
func (c *testCluster) sendHeartbeat(ctl *wire.Control, b wire.NodeHeartbeat) wire.NodeReply {
	c.t.Helper()
	var a wire.NodeReply
	testtool.Until(c.t, "an answer of the leader", func() bool {
		var err error
		a, err = ctl.SendHeartbeat(c.t.Context(), b)
		return err == nil
	})
	return a
}

// sendMachineHeartbeat repeats a heartbeat until the leader accepts it.
func (c *testCluster) sendMachineHeartbeat(ctl *wire.Control, hb wire.MachineHeartbeat) (reply wire.MachineReply) {
	c.t.Helper()
	testtool.Until(c.t, "the leader's reply", func() bool {
		var err error
		reply, err = ctl.SendMachineHeartbeat(c.t.Context(), hb)
		return err == nil && !reply.NameTaken
	})
	return reply
}

func TestJobsQueueForMachines(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, pkitest.New(t), "c1")
	m := c.control("m1-1")
	idle := wire.MachineHeartbeat{ID: "m1-1", Host: "h", State: "idle", Offer: schedule.Offer{Kind: "cpu amd64"}}
	if a := c.sendMachineHeartbeat(m, idle); a.Job != nil {
		t.Errorf("got job %+v before one was submitted", a.Job)
	}

	spec := testSpec(t, nil)
	for _, id := range []job.ID{"a", "b", "d"} {
		c.submit(wire.JobInfo{ID: id, Spec: spec, Steps: 30})
	}

	awaitTurn := func(id job.ID) {
		testtool.Until(t, fmt.Sprintf("job %s's turn", id), func() bool {
			a := c.sendMachineHeartbeat(m, idle)
			return a.Job != nil && a.Job.ID == id
		})
	}
	awaitTurn("a")
	testtool.Until(t, "the reason why b waits", func() bool {
		c.sendMachineHeartbeat(m, idle)
		var s api.Status
		return c.request(api.VerbStatus, `"b"`, &s) == nil && s.Job == "b" && strings.Contains(s.Waiting, "older jobs")
	})

	for _, id := range []job.ID{"d", "a"} { // a queued job, and the current one
		if err := c.request(api.VerbStop, api.StopRequest{Job: id, Reason: "enough"}, nil); err != nil {
			t.Fatal(err)
		}
	}
	awaitTurn("b")
	if a := c.sendHeartbeat(c.control("m1-2"), wire.NodeHeartbeat{ID: "m1-2", Job: "a"}); !a.Over {
		t.Errorf("a node of a job that has ended got %+v, want that it ends", a)
	}

	var jobs []api.JobSummary
	if err := c.request(api.VerbJobs, nil, &jobs); err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, j := range jobs {
		got = append(got, fmt.Sprint(j.ID, " ", j.State))
	}
	if want := []string{"a stopped", "b waiting", "d stopped"}; !slices.Equal(got, want) {
		t.Errorf("jobs %q, want %q", got, want)
	}
}

// A job that was taken off the list is unknown. A later submission with its name creates a new job.
func TestEndedJobIsForgotten(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, nil, "c1")
	c.submit(wire.JobInfo{ID: "a", Spec: testSpec(t, nil), Identity: "01"})
	if err := c.request(api.VerbForget, "a", nil); err == nil || !strings.Contains(err.Error(), "has not ended") {
		t.Errorf("forget a job that is waiting: %v", err)
	}

	c.submit(wire.JobInfo{ID: "b", Spec: testSpec(t, nil)})
	for _, id := range []job.ID{"b", "a"} {
		if err := c.request(api.VerbStop, api.StopRequest{Job: id, Reason: "enough"}, nil); err != nil {
			t.Fatal(err)
		}
	}
	var s api.Status
	testtool.Until(t, "the end of a", func() bool { return c.request(api.VerbStatus, "\"a\"", &s) == nil && s.End != nil })

	for range 2 { // The request is repeated, as if the first answer had been lost.
		if err := c.request(api.VerbForget, "a", nil); err != nil {
			t.Fatal(err)
		}
	}

	var jobs []api.JobSummary
	if err := c.request(api.VerbJobs, nil, &jobs); err != nil || len(jobs) != 1 || jobs[0].ID != "b" {
		t.Errorf("jobs %+v, %v; want b", jobs, err)
	}
	if err := c.request(api.VerbStatus, "\"a\"", nil); err == nil || !strings.Contains(err.Error(), "no job a") {
		t.Errorf("status of a forgotten job: %v", err)
	}
	if err := c.request(api.VerbStatus, nil, &s); err != nil || s.Job != "b" {
		t.Errorf("the last job is %s, %v; want b", s.Job, err)
	}

	c.submit(wire.JobInfo{ID: "a", Spec: testSpec(t, nil), Identity: "02"})
	s = api.Status{}
	if err := c.request(api.VerbStatus, "\"a\"", &s); err != nil || s.End != nil {
		t.Errorf("status of the new job: %+v, %v", s.End, err)
	}
}

func TestMachinesAreListedAndDrained(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, pkitest.New(t), "c1")
	m := c.control("m1-1")
	idle := wire.MachineHeartbeat{ID: "m1-1", Host: "h", State: "idle"}
	c.sendMachineHeartbeat(m, idle)

	if err := c.request(api.VerbDrain, "m2", nil); err == nil || !strings.Contains(err.Error(), "available: m1") {
		t.Errorf("drain a machine that does not exist: %v", err)
	}
	if a := c.sendMachineHeartbeat(m, idle); a.Drain {
		t.Error("the machine must leave before it is drained")
	}

	if err := c.request(api.VerbDrain, "m1", nil); err != nil {
		t.Fatal(err)
	}
	if a := c.sendMachineHeartbeat(m, idle); !a.Drain {
		t.Error("the machine is not told to leave")
	}

	state := func() string {
		var all []api.Machine
		if err := c.request(api.VerbMachines, nil, &all); err != nil || len(all) != 1 {
			t.Fatalf("%+v, %v", all, err)
		}
		return all[0].State
	}
	if s := state(); s != api.StateDraining {
		t.Errorf("the machine's state is %s", s)
	}

	idle.Leaving = true
	c.sendMachineHeartbeat(m, idle)
	m.Close()
	testtool.Until(t, "the machine has left", func() bool { return state() == api.StateLeft })
}

func TestTokensThroughCoordinators(t *testing.T) {
	t.Parallel()
	a := pkitest.New(t)
	c := newTestCluster(t, a, "c1", "c2", "c3")
	c.cluster()

	text := a.IssueToken(t, []string{"c1"}, time.Hour, 2)
	token, err := pki.ParseToken(text)
	if err != nil {
		t.Fatal(err)
	}
	withToken := c.dial("", token.ClientTLS())
	dirs := []string{filepath.Join(c.dir, "m1"), filepath.Join(c.dir, "m2"), filepath.Join(c.dir, "m3")}
	if err := c.request(api.VerbRevoke, "node/bad", nil); err != nil {
		t.Fatal(err)
	}

	for _, tt := range []struct{ text, machine, dir, want string }{
		{text, "m1", dirs[0], ""},
		{text, "bad", dirs[1], "revoked"},
		{text, "m/2", dirs[1], "name"},
		{pkitest.New(t).IssueToken(t, []string{"c1"}, time.Hour, 2), "m2", dirs[1], "another cluster"},
		{a.IssueToken(t, []string{"c1"}, -time.Hour, 2), "m2", dirs[1], "expired"},
		{text, "m2", dirs[1], ""},
		{text, "m3", dirs[2], "was used by 2 machines"},
		{text, "m3", dirs[0], "was used by 2 machines"}, // m1's key under another name
	} {
		m := joiner{c, withToken, tt.dir}
		err := m.join(JoinRequest{Token: tt.text, Machine: tt.machine})
		if (err == nil) != (tt.want == "") || !strings.Contains(fmt.Sprint(err), tt.want) {
			t.Errorf("%s joins: %v, want %q", tt.machine, err, tt.want)
		}
	}

	id, err := pki.Load(pki.FilesIn(dirs[0]))
	if err != nil {
		t.Fatal(err)
	}
	m := c.dial("m1-1", id.ClientTLS(pki.Coordinator))
	c.sendMachineHeartbeat(m, wire.MachineHeartbeat{ID: "m1-1"})
	request, _ := pki.CreateCertificateRequest(dirs[0])
	if _, err := m.Renew(testtool.Context(t), "m1", request); err != nil {
		t.Errorf("renew: %v", err)
	}
	if uses := c.cluster().Tokens[token.ID]; uses != 2 {
		t.Errorf("the ledger has %d uses, want 2", uses)
	}

	// A revoked machine is cut off for good.
	if err := c.request(api.VerbRevoke, "node/m1", nil); err != nil {
		t.Fatal(err)
	}
	testtool.Until(t, "m1 is cut off", func() bool {
		_, err := m.SendMachineHeartbeat(t.Context(), wire.MachineHeartbeat{ID: "m1-1"})
		return strings.Count(fmt.Sprint(err), "not connected") == len(c.hubs)
	})
}

// A restarted coordinator that does not know the ledger yet refuses nobody.
func TestARestartRefusesNobody(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, nil, "c1")
	c.submit(wire.JobInfo{ID: "a", Spec: testSpec(t, nil), Steps: 30})
	n := c.control("n1-1")
	heartbeat := wire.NodeHeartbeat{ID: "n1-1", Name: "n1", Job: "a", State: "compiling"}
	c.sendHeartbeat(n, heartbeat)

	c.members["c1"].stop()
	c.members["c1"].start()
	testtool.Until(t, "the leader's answer", func() bool {
		a, err := n.SendHeartbeat(t.Context(), heartbeat)
		if a.Refused != "" {
			t.Fatalf("refused: %s", a.Refused)
		}
		return err == nil && a.Leader && a.Job != nil
	})
}

// A drained machine that was restarted gets jobs again.
func TestADrainedMachineMayComeBack(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, nil, "c1")
	c.sendMachineHeartbeat(c.control("m1-1"), wire.MachineHeartbeat{ID: "m1-1"})
	if err := c.request(api.VerbDrain, "m1", nil); err != nil {
		t.Fatal(err)
	}
	if a := c.sendMachineHeartbeat(c.control("m1-2"), wire.MachineHeartbeat{ID: "m1-2"}); a.Drain {
		t.Error("the restarted machine is told to leave")
	}
}

func TestInvalidSubmissions(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, nil, "c1")
	for want, info := range map[string]wire.JobInfo{
		"lowercase letters":      {ID: "../../x"},
		"takes no drills":        {ID: "a", Drills: []job.Drill{{Kind: job.DrillKill, Target: job.DrillCoordinator, Step: 1}}},
		"hexadecimal":            {ID: "a", Model: "../../etc"},
		"expected -1000 to 1000": {ID: "a", Scheduling: job.Scheduling{Priority: 1 << 62}},
		"base model":             {ID: "a", DataHash: "d", Store: "/etc"},
	} {
		if err := c.request(api.VerbSubmit, info, nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v, want %q", info, err, want)
		}
	}

	c.submit(wire.JobInfo{ID: "a", Store: "/etc"})
	if got := c.leader().coordinator().ledger.State().Jobs["a"].Info.Store; got != "there" {
		t.Errorf("the job's store is %s, want the cluster's own", got)
	}
}

func TestMetricsForPrometheus(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, nil, "c1")
	g := NewGauges()
	store := objstore.Instrument(&objstore.Mem{}, g.Count)
	if err := store.PutIfAbsent(t.Context(), "a", strings.NewReader("four"), 4); err != nil {
		t.Fatal(err)
	}
	c.cluster() // waits for a leader
	g.Register(c.members["c1"].coordinator())

	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- g.Serve(ctx, l) }()

	client := &http.Client{Timeout: testtool.Limit(t), Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := client.Get("http://" + l.Addr().String() + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	text, err := io.ReadAll(resp.Body)
	resp.Body.Close()

	for _, want := range []string{
		"carillon_leads 1", "carillon_refused_total 0", "carillon_nodes_refused_total 0", `carillon_store_bytes_total{call="put"} 4`,
		`carillon_store_call_seconds_count{call="put",outcome="ok"} 1`,
	} {
		if err != nil || !strings.Contains(string(text), want+"\n") {
			t.Errorf("no %s (%v)", want, err)
		}
	}

	stop()
	if err := testtool.Receive(t, done); err != nil {
		t.Error(err)
	}
}

// If a cloud may soon take a machine away, the leader asks for a checkpoint, once.
func TestAMachineAtRiskHasTheJobSaved(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, nil, "c1")
	c.submit(wire.JobInfo{ID: "a", Spec: testSpec(t, func(s *job.Spec) { s.Nodes = 1 }), Steps: 30})
	n := c.control("n1-1")
	m := c.control("n1-2")
	other := c.control("m1-1")

	ready := wire.NodeHeartbeat{ID: "n1-1", Job: "a", Addr: "nats://127.0.0.1:1", Ready: true, Fingerprint: "aa", State: "ready"}
	testtool.Until(t, "a roster", func() bool { return c.sendHeartbeat(n, ready).Roster != nil })
	if a := c.sendHeartbeat(n, ready); a.SaveFrom > 0 {
		t.Error("rank 0 must save before any machine is at risk")
	}

	submission := c.leader().coordinator().ledger.State().Jobs["a"].Submission
	c.sendMachineHeartbeat(other, wire.MachineHeartbeat{ID: "m1-1", Submission: submission, AtRisk: true})
	if a := c.sendHeartbeat(n, ready); a.SaveFrom > 0 {
		t.Error("rank 0 must save although no member's machine is at risk")
	}

	c.sendMachineHeartbeat(m, wire.MachineHeartbeat{ID: "n1-2", Submission: submission, AtRisk: true})
	if a := c.sendHeartbeat(n, ready); a.SaveFrom != 1 {
		t.Error("rank 0 is not told to save")
	}

	ready.Step = 5
	c.sendHeartbeat(n, ready)
	c.sendMachineHeartbeat(m, wire.MachineHeartbeat{ID: "n1-2", Submission: submission, AtRisk: true})
	if a := c.sendHeartbeat(n, ready); a.SaveFrom != 1 {
		t.Error("rank 0 must save twice for one risk")
	}
}
