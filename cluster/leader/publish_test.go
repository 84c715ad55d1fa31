package leader

import (
	"context"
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
