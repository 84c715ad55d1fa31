package leader

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"
	"testing/synctest"

	"carillon/checkpoint"
	"carillon/cluster/api"
	"carillon/cluster/ledger"
	"carillon/cluster/wire"
	"carillon/internal/testtool"
	"carillon/job"
	"carillon/train"
)

// maxAnswer is the size of a message, less room for the coordinators' own errors.
const maxAnswer = 2<<20 - 64<<10

// hostile returns a text that JSON escaping makes six times as long.
func hostile(size int) string { return strings.Repeat("<", size) }

func checkSize(t *testing.T, what string, answer any, err error) {
	t.Helper()
	if text, _ := json.Marshal(answer); err != nil || len(text) > maxAnswer {
		t.Errorf("%s has %d bytes, %v; a message has room for %d", what, len(text), err, maxAnswer)
	}
}

// However many machines fail, and whatever they say, users get an answer, and it says what is left out.
func TestAnswersAboutNodesFitIntoAMessage(t *testing.T) {
	testtool.Bubble(t, func(t *testing.T) {
		l, a := runLeader(t)
		member := startJob(t, l)

		const machines = 150
		for i := range machines * 3 {
			hb := wire.NodeHeartbeat{
				ID: job.NewNodeID(fmt.Sprint("m", i/3)), Error: hostile(8000), Host: hostile(8000), State: hostile(8000),
			}
			hb.Job = "j"
			if i%3 == 0 {
				l.MachineHeartbeat(wire.MachineHeartbeat{
					ID: hb.ID, Error: hb.Error, Host: hb.Host, State: hb.State, Devices: []string{hostile(8000)},
					Submission: a.State().Jobs["j"].Submission,
				})
				continue
			}
			l.Heartbeat(hb)
		}

		s, err := l.Status("")
		checkSize(t, "the status", s, err)
		if s.Nodes[0].ID != member.ID || len(s.Nodes)+s.MoreNodes != 1+2*machines ||
			!strings.Contains(s.Errors[maxErrors], "120 more errors") {
			t.Errorf("the status lists %d nodes, from %s, and counts %d more; its last error is %q",
				len(s.Nodes), s.Nodes[0].ID, s.MoreNodes, s.Errors[len(s.Errors)-1])
		}

		listed := 0
		var request api.MachinesRequest
		for {
			page, err := l.Machines(request)
			checkSize(t, "a page of machines", page, err)
			if len(page) == 0 {
				break
			}
			request.After = page[len(page)-1].Name
			listed += len(page)
		}
		if listed != machines {
			t.Errorf("%d machines are listed, want %d", listed, machines)
		}
	})
}

func TestTheListOfJobsFitsIntoAMessage(t *testing.T) {
	a := &alone{}
	for i := range 3 * ledger.MaxEndedJobs {
		id := job.ID(fmt.Sprintf("%063d", i))
		_ = a.state.Apply(ledger.Entry{Job: id, Admin: true, Submit: &ledger.Submit{Steps: 1 << 60}})
		if i < 2*ledger.MaxEndedJobs {
			_ = a.state.Apply(ledger.Entry{Job: id, End: &ledger.End{Error: hostile(8000)}})
		}
	}

	l := newLeader(a, "")
	l.term = newTerm(1, l.log)
	jobs, err := l.Jobs()
	checkSize(t, "the list", jobs, err)
	if len(jobs) != ledger.MaxEndedJobs+ledger.MaxOpenJobs {
		t.Errorf("it has %d jobs", len(jobs))
	}
}

// A member's impossible report is refused before the leader allocates anything for it.
func TestReportsOfAMemberHaveBounds(t *testing.T) {
	chunk := func(step uint64, index int, size int64) []wire.StoredChunk {
		return []wire.StoredChunk{
			{Step: step, Digest: digestAt(step), Index: index, Size: size, SHA256: digestAt(0)},
		}
	}

	for name, report := range map[string]func(*wire.NodeHeartbeat){
		"a huge state":         func(hb *wire.NodeHeartbeat) { hb.Chunks = chunk(1, wire.FullState, 1<<62) },
		"a smaller state":      func(hb *wire.NodeHeartbeat) { hb.Chunks = chunk(1, wire.FullState, 1) },
		"a chunk beyond it":    func(hb *wire.NodeHeartbeat) { hb.Chunks = chunk(1, 1<<40, 1) },
		"a later checkpoint":   func(hb *wire.NodeHeartbeat) { hb.Chunks = chunk(21, wire.FullState, checkpoint.StateSize(10)) },
		"a step after the end": func(hb *wire.NodeHeartbeat) { hb.Records = []train.Record{record(21)} },
	} {
		testtool.Bubble(t, func(t *testing.T) {
			l, a := runLeader(t)
			hb := startJob(t, l)
			report(&hb)
			l.Heartbeat(hb)
			synctest.Wait()
			if s := l.term.jobs["j"]; len(a.refused) != 1 || len(s.checkpoints)+len(s.records.pending) > 0 {
				t.Errorf("%s: refused are %q; the leader keeps %d checkpoints and %d records",
					name, a.refused, len(s.checkpoints), len(s.records.pending))
			}
		})
	}
}

func TestPendingCheckpointsHaveABound(t *testing.T) {
	ps := pendingCheckpoints{}
	for step := range uint64(100) {
		ps.addHeartbeat(start, wire.NodeHeartbeat{Chunks: storedChunks(step+1, "d", 0)}, 0, 0)
	}
	if newest := ps.newest(func(*pendingCheckpoint) bool { return true }); len(ps) != maxPending || newest.step != 100 {
		t.Errorf("%d checkpoints are kept, up to step %d", len(ps), newest.step)
	}
}

// A coordinator keeps the metrics of listed jobs only.
func TestMetricsLeaveWithTheirJob(t *testing.T) {
	testtool.Bubble(t, func(t *testing.T) {
		l, _ := runLeader(t)
		for _, id := range []job.ID{"kept", "a", "b", "a"} {
			for _, request := range []func() error{
				func() error { return l.Submit(User{}, submission(t, id, "")) },
				func() error { return l.Stop(User{}, api.StopRequest{Job: id}) },
				func() error { return l.Forget(User{}, id[:1]) }, // This spares "kept", because no job is named k.
			} {
				if err := request(); err != nil {
					t.Fatal(err)
				}
				synctest.Wait()
			}
		}

		if files, err := os.ReadDir(l.cfg.OutputDir); err != nil || len(files) != 2 || !strings.HasPrefix(files[1].Name(), "kept.") {
			t.Errorf("the directory has %v, %v; want the files of the last job and the listed one", files, err)
		}
	})
}
