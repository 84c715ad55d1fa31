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
	beforeWrite func() error // see Config

	mu    sync.Mutex // guards the fields below
	began time.Time  // when the current write began; zero: none
	err   error      // the error of the last StoreLogs
}

var (
	_ raft.LogStore    = (*disk)(nil)
	_ raft.StableStore = (*disk)(nil)
)

// checkLog reads the whole log before the voter starts. Another version may have written the entries, and raft
// panics if it cannot read one. The log is short, because snapshots replace its beginning.
func checkLog(log raft.LogStore) error { return readLog(log, 0, func(Entry) {}) }

// readLog calls visit with the entries after an index.
func readLog(log raft.LogStore, after uint64, visit func(Entry)) error {
	first, err := log.FirstIndex()
	if err != nil {
		return err
	}
	last, err := log.LastIndex()
	if err != nil {
		return err
	}

	for i := max(first, after+1); i <= last; i++ {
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

// DiskError returns an error if this voter could not write the last entries, or a write takes
// longer than patience.
func (l *Ledger) DiskError(patience time.Duration) error {
	l.disk.mu.Lock()
	defer l.disk.mu.Unlock()

	if d := l.disk; !d.began.IsZero() && time.Since(d.began) > patience {
		return fmt.Errorf("its disk has not answered for %v", time.Since(d.began).Round(time.Second))
	}
	if l.disk.err != nil {
		return fmt.Errorf("it cannot write to its disk: %w", l.disk.err)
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
