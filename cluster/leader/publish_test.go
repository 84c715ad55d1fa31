package leader

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"carillon/cluster/ledger"
	"carillon/cluster/wire"
	"carillon/internal/testtool"
	"carillon/job"
	"carillon/train/roster"
)

// deposed is a coordinator that believes that it leads, but whose rosters raft rejects.
type deposed struct {
	*alone
	proposed, published atomic.Int64
}

func (d *deposed) Propose(ctx context.Context, e ledger.Entry) error {
	if e.Roster != nil {
		d.proposed.Add(1)
		return ledger.ErrNotLeader
	}
	return d.alone.Propose(ctx, e)
}

func (d *deposed) PublishRoster(job.ID, roster.Roster) error {
	d.published.Add(1)
	return nil
}

func TestRejectedRosterIsNotPublished(t *testing.T) {
	testtool.Bubble(t, func(t *testing.T) {
		d := &deposed{alone: &alone{}}
		l := newLeader(d.alone, t.TempDir())
		l.cfg.Ledger = d
		l.cfg.Hub = d
		runUntilCleanup(t, l)

		if err := l.Submit(User{}, submission(t, "j", "")); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()

		l.Heartbeat(wire.NodeHeartbeat{Job: "j", ID: job.NewNodeID("n1"), Ready: true, Fingerprint: "aa"})
		synctest.Wait()
		if d.proposed.Load() == 0 || d.published.Load() > 0 {
			t.Errorf("%d rosters were proposed, and %d published", d.proposed.Load(), d.published.Load())
		}
	})
}

func TestAJobWhoseSpecCannotBeDecodedFails(t *testing.T) {
	testtool.Bubble(t, func(t *testing.T) {
		l, a := runLeader(t)

		// Submit refuses such a spec, so it is written to the ledger as another version would.
		submit := &ledger.Submit{ID: "1", Spec: json.RawMessage(`{"version": 99}`), Identity: "ee", Steps: 20}
		if err := l.commit(t.Context(), ledger.Entry{Job: "j", Submit: submit}); err != nil {
			t.Fatal(err)
		}

		testtool.Until(t, "the job's end", func() bool { return a.State().Jobs["j"].End != nil })
		if end := fmt.Sprint(*a.State().Jobs["j"].End); !strings.Contains(end, "another version") {
			t.Errorf("the job has ended with %s", end)
		}
	})
}
