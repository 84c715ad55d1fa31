package leader

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"carillon/checkpoint"
	"carillon/cluster/api"
	"carillon/cluster/ledger"
	"carillon/cluster/wire"
	"carillon/internal/testtool"
	"carillon/internal/timeouts"
	"carillon/job"
	"carillon/train/roster"
)

// A state of the ledger outlives its leader, so a state that causes a panic would end all coordinators for good.
// This test builds states from random entries. In each state the leader answers random heartbeats and decides,
// and the ledger must accept its decision.
func TestLeaderCanReadEveryStateOfTheLedger(t *testing.T) {
	testtool.Long(t)
	specs := []wire.JobInfo{
		{}, submission(t, "", ""), submission(t, "", "min_nodes: 2\nnodes: 3\nmixed: true\n"),
		submission(t, "", "load_best_model_at_end: true\nearly_stopping_patience: 1\n"),
	}

	decided := map[string]int{}
	for seed := range uint64(400) {
		g := &generator{Rand: rand.New(rand.NewPCG(seed, 0)), specs: specs}
		for range 60 {
			_ = g.state.Apply(g.entry()) // Many entries are void.
			e := g.decide(t)
			if e == nil {
				continue
			}
			decided[fmt.Sprintf("%.4s", describe(e))]++
			if err := g.state.Apply(*e); err != nil {
				t.Fatalf("seed %d: the leader decides %s again and again, but the ledger says: %v", seed, describe(e), err)
			}
		}
	}

	for _, kind := range []string{"fail", "end ", "stop", "susp", "fing", "mix", "eval", "rost"} {
		if decided[kind] == 0 {
			t.Errorf("the leader never decided %q: %v", kind, decided)
		}
	}
}

// generator makes random entries and heartbeats, most of which fit its ledger.
type generator struct {
	*rand.Rand
	alone
	specs []wire.JobInfo
}

var someNodes = []job.NodeID{"a-1", "b-1", "c-1", "a-2"}

func oneOf[T any](g *generator, from ...T) T { return from[g.IntN(len(from))] }

func (g *generator) chance(oneIn int) bool { return g.IntN(oneIn) == 0 }

func (g *generator) entry() ledger.Entry {
	e := ledger.Entry{Version: ledger.Version, Job: oneOf[job.ID](g, "j", "j", "k"), Time: start}
	step := g.Uint64N(22)
	j := g.state.Jobs[e.Job]
	if j == nil {
		j = &ledger.Job{}
	}

	switch g.IntN(13) {
	case 0, 1:
		i := oneOf(g, g.specs...)
		e.Submit = &ledger.Submit{Spec: i.Spec, Identity: i.Identity, Params: i.Params, Steps: i.Steps, ID: fmt.Sprint(g.Uint32())}
	case 2, 3:
		e.Claim = &ledger.Claim{
			Incarnation: j.Incarnation + 1, Generation: g.Uint64N(2), Moved: g.chance(3), Name: oneOf(g, "", "n"), Step: step,
			EvalDue: g.chance(3),
		}
	case 4, 5, 6:
		e.Roster = g.roster(j)
	case 7:
		e.Checkpoint = &ledger.Checkpoint{
			Name: "n", Generation: j.Generation, Step: step, Chunks: make([]checkpoint.Chunk, 1), EvalDue: g.chance(3),
		}
	case 8:
		e.Eval = &checkpoint.Eval{Step: step}
	case 9:
		e.Stop = &ledger.Stop{Reason: oneOf(g, ledger.AllLeave, "enough")}
	case 10:
		e.Suspend = &ledger.Suspend{}
	case 11:
		e.End = &ledger.End{Error: oneOf(g, "", "failed")}
	case 12:
		e.Forget = &ledger.Forget{}
	}
	return e
}

func (g *generator) roster(j *ledger.Job) *roster.Roster {
	r := &roster.Roster{
		Number: job.RosterNumber{Incarnation: j.Incarnation, Count: j.Roster.Number.Count + 1}, Base: j.Roster.Number,
		Kind: oneOf(g, roster.Forced, roster.Planned), Joiners: g.IntN(5) - 1,
	}
	for _, i := range g.Perm(len(someNodes))[:g.IntN(4)] {
		r.Members = append(r.Members, roster.Member{ID: someNodes[i], Name: someNodes[i].Name()})
	}
	return r
}

func (g *generator) heartbeat(j *ledger.Job, id job.NodeID) wire.NodeHeartbeat {
	hb := wire.NodeHeartbeat{
		Job: j.ID, ID: id, Roster: oneOf(g, j.Roster.Number, j.Roster.Number, j.Roster.Base, job.RosterNumber{}), Step: g.Uint64N(22),
		Ready: !g.chance(5), Failed: g.chance(4), Leaving: g.chance(4), Finished: g.chance(6), Stopped: g.chance(6),
		Generation: j.Generation,
		Following:  j.Roster.Number, Suspects: someNodes[:g.IntN(3)], Fingerprint: oneOf(g, "aa", "aa", "bb"),
		Eval: &checkpoint.Eval{Step: g.Uint64N(5)},
	}
	if g.chance(20) {
		hb.Error = "failed"
	}
	return hb
}

// evaluation returns the entry of an evaluation that the leader records before a random checkpoint, or nil.
func (g *generator) evaluation(v *view) *ledger.Entry {
	step := g.Uint64N(22)
	c := &ledger.Checkpoint{Generation: v.job.Generation, Step: step, Eval: oneOf(g, nil, &checkpoint.Eval{Step: step})}

	if e := nextEvaluation(v.job, v.spec, c); e != nil {
		return &ledger.Entry{Eval: e}
	}
	return nil
}

// decide lets a new leader hear random nodes, answer every request, and decide.
func (g *generator) decide(t *testing.T) *ledger.Entry {
	j := g.state.Oldest()
	if j == nil {
		return nil
	}

	l := newLeader(&g.alone, "")
	l.cfg.Permanent = !g.chance(4)
	s := &jobState{id: j.ID, submission: j.Submission, log: l.log, checkpoints: pendingCheckpoints{}, records: newRecords()}
	s.memory = leaderMemory{storeOpened: !g.chance(5), savedStep: oneOf(g, j.SavedStep(), j.SavedStep(), 0)}
	s.isActive = true
	l.term = newTerm(1, l.log)
	l.term.jobs[j.ID] = s

	l.nodes.expectMembers(time.Now(), j)
	l.MachineHeartbeat(wire.MachineHeartbeat{
		ID: "m-1", Submission: j.Submission, FailedStarts: g.IntN(4), Error: "no driver", AtRisk: true,
	})
	for _, id := range someNodes[:g.IntN(5)] {
		l.Heartbeat(g.heartbeat(j, id))
		if g.chance(5) {
			l.Disconnected(id)
		}
	}

	l.assignMachines(time.Now().Add(timeouts.Network), &g.state)
	_, err1 := l.Status("")
	_, err2 := l.Jobs()
	_, err3 := l.Machines(api.MachinesRequest{})
	if err := errors.Join(err1, err2, err3); err != nil {
		t.Fatal(err)
	}

	s.memory.fault = nil // The random heartbeats have no valid digests.
	s.memory.unwritten = lasting{}
	v := l.view(time.Now().Add(oneOf(g, 0, time.Second, time.Minute)), s, j)
	e := decide(v).entry
	if e == nil && j.Incarnation > 0 && j.End == nil {
		e = g.evaluation(v)
	}
	if e != nil {
		e.Job = j.ID
		e.Submission = j.Submission
		e.Generation = j.Generation
	}
	return e
}
