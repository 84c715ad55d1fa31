package ledger

import (
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
)

// disk stores raft's log and votes, and monitors the writes. Raft itself does not notice a disk that hangs, and
// does not report that the disk of a follower is full.
type disk struct {
	*wal.WAL
	beforeWrite func() error // a hook with which tests simulate a full or hanging disk; may be nil

	mu    sync.Mutex // guards the fields below
	began time.Time  // when the current write began; zero between writes
	err   error      // the error of the last StoreLogs
}

var (
	_ raft.LogStore    = (*disk)(nil)
	_ raft.StableStore = (*disk)(nil)
)

// checkLog returns an error if any entry of the log is damaged, or was written by a different version of Carillon.
// It runs before raft starts, because raft panics on an entry that it cannot read. Reading the whole log is
// cheap, because snapshots keep it short.
func checkLog(log raft.LogStore) error { return readLog(log, 0, func(Entry) {}) }

// readLog calls visit for each entry whose index is greater than afterIndex.
func readLog(log raft.LogStore, afterIndex uint64, visit func(Entry)) error {
	first, err := log.FirstIndex()
	if err != nil {
		return err
	}
	last, err := log.LastIndex()
	if err != nil {
		return err
	}

	for i := max(first, afterIndex+1); i <= last; i++ {
		var record raft.Log
		if err := log.GetLog(i, &record); err != nil {
			return fmt.Errorf("entry %d: %w", i, err)
		}
		if record.Type != raft.LogCommand {
			continue
		}

		e, err := Decode(record.Data)
		if err != nil {
			return fmt.Errorf("entry %d: %w", i, err)
		}
		visit(e)
	}
	return nil
}

// DiskError returns an error if the last write to this voter's log has failed, or if a write has been in progress
// for longer than timeout.
func (l *Ledger) DiskError(timeout time.Duration) error {
	d := l.disk
	d.mu.Lock()
	defer d.mu.Unlock()

	if !d.began.IsZero() && time.Since(d.began) > timeout {
		return fmt.Errorf("its disk has not answered for %v", time.Since(d.began).Round(time.Second))
	}
	if d.err != nil {
		return fmt.Errorf("it cannot write to its disk: %w", d.err)
	}
	return nil
}

// StoreLogs appends entries to the log.
func (d *disk) StoreLogs(logs []*raft.Log) error {
	err := d.monitor(func() error {
		if d.beforeWrite != nil {
			if err := d.beforeWrite(); err != nil {
				return err
			}
		}
		return d.WAL.StoreLogs(logs)
	})

	d.mu.Lock()
	defer d.mu.Unlock()
	d.err = err
	return err
}

// Set stores a value, such as whom this voter has voted for.
func (d *disk) Set(key, value []byte) error {
	return d.monitor(func() error { return d.WAL.Set(key, value) })
}

// SetUint64 stores a number, such as the term.
func (d *disk) SetUint64(key []byte, value uint64) error {
	return d.monitor(func() error { return d.WAL.SetUint64(key, value) })
}

// monitor calls write, and records for DiskError that a write is in progress.
func (d *disk) monitor(write func() error) error {
	d.setBegan(time.Now())
	defer d.setBegan(time.Time{})
	return write()
}

func (d *disk) setBegan(at time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.began = at
}
