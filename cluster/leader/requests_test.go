package leader

import (
	"encoding/json"
	"testing"
	"time"

	"carillon/cluster/api"
	"carillon/cluster/ledger"
	"carillon/cluster/schedule"
	"carillon/cluster/wire"
	"carillon/internal/testtool"
	"carillon/job"
)

// A job without an owner in its id, such as a trial, belongs to its submitter.
func TestOnlyItsOwnerChangesAJob(t *testing.T) {
	j := &ledger.Job{Owner: "ann"}
	if (User{Name: "bob"}).mayChange("trial", j) == nil || (User{Name: "ann"}).mayChange("trial", j) != nil {
		t.Error("want that Ann may change it, and Bob may not")
	}
}

// The ledger's last leader had a clock that was three hours behind this one's.
func TestRunTimeIgnoresTheWallClock(t *testing.T) {
	testtool.Bubble(t, func(t *testing.T) {
		then := time.Now().Add(-3 * time.Hour)
		j := &ledger.Job{ID: "j", Devices: 1, Resized: then, Scheduling: job.Scheduling{TimeLimit: 2 * time.Hour}}
		a := &alone{state: ledger.State{
			Clock: then, Jobs: map[job.ID]*ledger.Job{"j": j}, Order: []job.ID{"j"},
			Usage: map[string]ledger.Usage{"ann": {Time: then, Devices: 1}},
		}}
		l := newLeader(a, t.TempDir())
		runUntilCleanup(t, l)
		time.Sleep(time.Minute)

		s, _ := l.Status("j")
		o, _ := l.Overview()
		if s.End != nil || s.RunTime != 60 || o.Usage["ann"].Seconds != 60 {
			t.Errorf("after a minute the job is %s, has run for %v s, and is charged %+v", s.State, s.RunTime, o.Usage)
		}
		if recorded := a.State().Clock.Sub(then); recorded < clockInterval {
			t.Errorf("the next leader would know only of %v", recorded)
		}

		l.locked(func() {
			if recent := l.term.scheduler.cluster.Usage["ann"]; recent < 0.016 || recent > 0.017 {
				t.Errorf("the scheduler sees a usage of %v, want a sixtieth", recent)
			}
		})
	})
}

func TestAJobTriesAMachineAgainAfterTenMinutes(t *testing.T) {
	for age, want := range map[time.Duration]int{9 * time.Minute: 1, 11 * time.Minute: 0} {
		v := newView()
		v.memory.machines.problems = map[job.NodeID]problem{"m-1": {kind: schedule.Failing, at: v.now.Add(-age)}}

		if got := len(v.forScheduler(1).Problems); got != want {
			t.Errorf("after %v it avoids %d machines, want %d", age, got, want)
		}
	}
}

// sendAsBob decodes a request as a coordinator does, and passes it on as Bob's.
func sendAsBob[Request any](payload []byte, handle func(User, Request) error) {
	if r, err := api.Decode[Request](payload); err == nil {
		_ = handle(User{Name: "bob"}, r)
	}
}

// Whatever a user sends, the leader keeps answering, other users' jobs stay as they are, and the limits hold.
func FuzzRequests(f *testing.F) {
	valid, _ := json.Marshal(submission(f, "b", ""))
	f.Add(valid)
	f.Add([]byte(`{"id": "b", "drills": [{"kind": "kill", "target": "coordinator", "step": 1}]}`))
	f.Add([]byte(`{"id": "c", "params": [{"shape": [-1, 99999999999]}], "scheduling": {"priority": 7}}`))
	f.Add([]byte(`{"job": "b", "priority": 7, "held": false}`))
	f.Add([]byte(`{"job": "a", "reason": "mine now", "discard": true}`))
	f.Add([]byte(`"a"`))

	f.Fuzz(func(t *testing.T, payload []byte) {
		a := &alone{}
		l := newLeader(a, "")
		l.beginTerm(1)
		for _, owner := range []string{"ann", "bob"} {
			if err := l.Submit(User{Name: owner}, submission(t, job.ID(owner[:1]), "")); err != nil {
				t.Fatal(err)
			}
		}
		anns := a.state.Jobs["a"]

		sendAsBob(payload, l.Submit)
		sendAsBob(payload, l.Update)
		sendAsBob(payload, l.Stop)
		sendAsBob(payload, l.Retry)
		sendAsBob(payload, l.Forget)

		l.MachineHeartbeat(wire.MachineHeartbeat{ID: "m-1", Offer: schedule.Offer{Kind: "cuda"}})
		l.assignMachines(time.Now(), &a.state)
		for id, j := range a.state.Jobs {
			l.decideNext(l.term.stateOf(j), j)
			s, err := l.Status(id)
			checkSize(t, "the status", s, err)

			if j.Scheduling.Priority > 0 || len(j.Info.Drills) > 0 {
				t.Errorf("job %s has the priority %d and the drills %v", id, j.Scheduling.Priority, j.Info.Drills)
			}
		}
		if a.state.Jobs["a"] != anns {
			t.Error("Ann's job has changed")
		}
	})
}
