package ledger

import (
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
)

// singleVoter opens the ledger of the only coordinator.
func singleVoter(t *testing.T, dir string) (*Ledger, error) {
	t.Helper()
	return Open(Config{ID: "c1", Peers: peers(t, 1), Dir: dir, Log: slog.New(slog.DiscardHandler)})
}

// A new leader replaces the last entries of a follower that were never agreed on. The follower's
// log can still be read when it starts again.
func TestLogCanBeReadAfterItsEndWasReplaced(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	l, err := singleVoter(t, dir)
	if err != nil {
		t.Fatal(err)
	}
	leader(t, []*Ledger{l})
	if err := l.raft.Shutdown().Error(); err != nil {
		t.Fatal(err)
	}

	last, err := l.log.LastIndex()
	if err != nil {
		t.Fatal(err)
	}
	if err := l.disk.StoreLogs([]*raft.Log{{Index: last + 1, Term: 1, Type: raft.LogNoop}}); err != nil {
		t.Fatal(err)
	}
	if err := l.disk.DeleteRange(last+1, last+1); err != nil {
		t.Fatal(err)
	}

	l.Close()
	again, err := singleVoter(t, dir)
	if err != nil {
		t.Fatal(err)
	}
	again.Close()
}

// A log with an entry that cannot be read is refused. (raft would panic.)
func TestCheckLog(t *testing.T) {
	t.Parallel()
	log := raft.NewInmemStore()
	if err := checkLog(log); err != nil {
		t.Errorf("an empty log: %v", err)
	}

	if err := log.StoreLogs([]*raft.Log{{Type: raft.LogNoop, Index: 3}, {Type: raft.LogNoop, Index: 4}, {Index: 6}}); err != nil {
		t.Fatal(err)
	}
	if err := checkLog(log); !errors.Is(err, raft.ErrLogNotFound) || !strings.HasPrefix(err.Error(), "entry 5: ") {
		t.Errorf("without entry 5: %v", err)
	}
}
