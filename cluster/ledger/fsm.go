package ledger

import (
	"io"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// fsm connects a State to hashicorp/raft. It stops at an entry or a snapshot that it cannot read. If it skipped
// one, this coordinator could later lead with a state that differs from that of the others.
type fsm struct {
	state   atomic.Pointer[State] // replaced at every change, never modified
	stopped atomic.Pointer[error] // why the fsm has stopped, or nil
	changed func()                // called after every change; must not block
}

var _ raft.FSM = (*fsm)(nil)

func newFSM(changed func()) *fsm {
	f := &fsm{changed: changed}
	f.state.Store(&State{Version: Version})
	return f
}

// stop stops the fsm with an error, which it returns. No further entry is applied, and no snapshot is taken.
func (f *fsm) stop(err error) error {
	f.stopped.CompareAndSwap(nil, &err)
	f.changed()
	return err
}

// err returns why the fsm has stopped, or nil.
func (f *fsm) err() error {
	if err := f.stopped.Load(); err != nil {
		return *err
	}
	return nil
}

// Apply applies a committed entry. Its result is the error that Propose returns.
func (f *fsm) Apply(l *raft.Log) any {
	if err := f.err(); err != nil {
		return err
	}

	e, err := Decode(l.Data)
	if err != nil {
		return f.stop(err)
	}

	next := *f.state.Load()
	if err := next.Apply(e); err != nil {
		return err
	}

	f.state.Store(&next)
	f.changed()
	return nil
}

// Snapshot returns the current state, which later entries do not modify.
func (f *fsm) Snapshot() (raft.FSMSnapshot, error) { return snapshot{state: *f.state.Load()}, f.err() }

// Restore replaces the state with a snapshot.
func (f *fsm) Restore(r io.ReadCloser) error {
	defer r.Close()
	data, err := io.ReadAll(r)
	if err != nil {
		return err
	}

	s, err := DecodeState(data)
	if err != nil {
		return f.stop(err)
	}

	f.state.Store(&s)
	f.changed()
	return nil
}

// snapshot writes a State to disk.
type snapshot struct{ state State }

// Persist writes the state.
func (s snapshot) Persist(sink raft.SnapshotSink) error {
	data, err := s.state.Encode()
	if err != nil {
		sink.Cancel()
		return err
	}

	if _, err := sink.Write(data); err != nil {
		sink.Cancel()
		return err
	}
	return sink.Close()
}

// Release has nothing to free.
func (s snapshot) Release() {}
