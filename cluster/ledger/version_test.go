package ledger

import (
	"encoding/json"
	"errors"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"carillon/internal/testtool"
)

// fromAnotherVersion are entries that another version of the program may write.
var fromAnotherVersion = map[string]string{
	"a new kind":    `{"version":10,"time":"2026-11-25T12:00:00Z","job":"j","pause":{}}`,
	"a new field":   `{"version":10,"time":"2026-11-25T12:00:00Z","job":"j","stop":{"reason":"x","after":7}}`,
	"earlier rules": `{"version":3,"time":"2026-11-25T12:00:00Z","job":"j","stop":{"reason":"x"}}`,
	"other rules":   `{"version":11,"time":"2026-11-25T12:00:00Z","job":"j","stop":{"reason":"x"}}`,
	"cut by a disk": `{"version":10,`,
}

// A voter that skipped an entry would have another state than the others from then on. It stops
// instead, and says what to do.
func TestUnknownEntryStopsAVoter(t *testing.T) {
	t.Parallel()
	for name, entry := range fromAnotherVersion {
		t.Run(name, func(t *testing.T) {
			f := newFSM(func() {})
			apply := func(data []byte) error {
				err, _ := f.Apply(&raft.Log{Data: data}).(error)
				return err
			}

			known, err := complete(initialEntries()[0]).Encode()
			if err != nil {
				t.Fatal(err)
			}
			if err := apply(known); err != nil {
				t.Fatal(err)
			}

			err = apply([]byte(entry))
			blamesVersion := errors.Is(err, ErrOtherVersion) && strings.Contains(err.Error(), "install the version")
			if err == nil || (name != "cut by a disk" && !blamesVersion) {
				t.Errorf("the entry got %v", err)
			}

			before, _ := json.Marshal(f.state.Load())
			if next, _ := complete(initialEntries()[1]).Encode(); apply(next) == nil {
				t.Error("it goes on with the next entry")
			}
			if after, _ := json.Marshal(f.state.Load()); string(after) != string(before) {
				t.Errorf("the state has changed to %s", after)
			}
			if _, err := f.Snapshot(); err == nil {
				t.Error("it replaces the log by a snapshot without the entry")
			}
		})
	}
}

func TestUnknownSnapshotIsRefused(t *testing.T) {
	t.Parallel()
	for _, text := range []string{
		`{"version":3,"jobs":{}}`, `{"version":11,"jobs":{"j":{}}}`, `{"version":10,"jobs":{"j":{"paused":true}}}`,
	} {
		if _, err := DecodeState([]byte(text)); !errors.Is(err, ErrOtherVersion) {
			t.Errorf("%s: %v", text, err)
		}
	}
}

// A leader that has stopped does not lead, and finds the entry again after a restart, before it can vote.
func TestVoterThatStoppedDoesNotLead(t *testing.T) {
	t.Parallel()
	ps := peers(t, 1)
	dir := t.TempDir()
	l := voters(t, ps, dir)[0]
	leader(t, []*Ledger{l})
	propose(t, l, initialEntries()[0])

	if err := l.raft.Apply([]byte(fromAnotherVersion["a new kind"]), 0).Error(); err != nil {
		t.Fatal(err)
	}
	if !errors.Is(l.Err(), ErrOtherVersion) || l.Term() != 0 {
		t.Errorf("err = %v, term %d", l.Err(), l.Term())
	}
	l.Close()

	_, err := Open(Config{ID: ps[0].ID, Peers: ps, Dir: filepath.Join(dir, ps[0].ID), Log: slog.New(slog.DiscardHandler)})
	if !errors.Is(err, ErrOtherVersion) {
		t.Errorf("after a restart: %v", err)
	}
}

func TestVoterOfAnotherProtocolIsNotHeard(t *testing.T) {
	t.Parallel()
	ps := peers(t, 3)
	var all []*Ledger
	for i, protocol := range []string{"old", "old", "new"} {
		l, err := Open(Config{ID: ps[i].ID, Addr: ps[i].Addr, Protocol: protocol, Dir: t.TempDir(), Log: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		all = append(all, l)
	}

	askForVote := func(from *Ledger) error {
		request := &raft.RequestVoteRequest{ProtocolVersion: raft.ProtocolVersionMax}
		return from.transport.RequestVote(raft.ServerID(ps[0].ID), raft.ServerAddress(ps[0].Addr), request, &raft.RequestVoteResponse{})
	}
	testtool.Until(t, "an answer to the same protocol", func() bool { return askForVote(all[1]) == nil })
	if askForVote(all[2]) == nil {
		t.Error("another protocol gets an answer")
	}
}
