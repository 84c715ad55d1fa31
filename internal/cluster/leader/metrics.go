package leader

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"carillon/checkpoint"
	"carillon/train"
)

// metricsLog writes metrics.jsonl: one line per step, in order, each step once. A
// deposed leader may not know it yet, so two could write: each locks the file, and reads
// its end again if it has changed.
type metricsLog struct {
	f        *os.File
	size     int64         // after this leader's last write
	last     train.Metrics // the last line; zero if the file is empty
	lastSize int64         // its length in bytes
}

// openMetricsLog opens the file to append to it. It truncates an incomplete last line, left
// by a leader that died while writing.
func openMetricsLog(path string) (*metricsLog, error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return nil, err
	}
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return nil, err
	}
	j := &metricsLog{f: f}
	if err := j.withLock(j.readLastStep); err != nil {
		f.Close()
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return j, nil
}

// lockTimeout is how long another leader may take to write.
const lockTimeout = time.Second

// withLock calls fn while no other process can write. It does not wait forever: a process
// that was stopped keeps its lock.
func (j *metricsLog) withLock(fn func() error) error {
	fd := int(j.f.Fd())
	for began := time.Now(); ; time.Sleep(lockTimeout / 100) {
		switch err := syscall.Flock(fd, syscall.LOCK_EX|syscall.LOCK_NB); {
		case err == nil:
			defer syscall.Flock(fd, syscall.LOCK_UN)
			return fn()
		case !errors.Is(err, syscall.EWOULDBLOCK):
			return err
		case time.Since(began) > lockTimeout:
			return errors.New("another process has locked the file")
		}
	}
}

// lastLineSize is an upper bound on the length of a line, in bytes.
const lastLineSize = 64 << 10

// readLastStep reads the last complete line, and truncates the file after it.
func (j *metricsLog) readLastStep() error {
	info, err := j.f.Stat()
	if err != nil {
		return err
	}
	from := max(0, info.Size()-lastLineSize)
	b, err := io.ReadAll(io.NewSectionReader(j.f, from, info.Size()-from))
	if err != nil {
		return err
	}
	end := bytes.LastIndexByte(b, '\n') + 1
	j.size = from + int64(end)
	j.last = train.Metrics{}
	j.lastSize = 0
	if end == 0 {
		return j.f.Truncate(j.size)
	}
	line := b[bytes.LastIndexByte(b[:end-1], '\n')+1 : end]
	if err := json.Unmarshal(line, &j.last); err != nil {
		return fmt.Errorf("the last line %.80q is not a step: %w; move the file away", line, err)
	}
	j.lastSize = int64(len(line))
	return j.f.Truncate(j.size)
}

// lacks reports whether the last line is for the evaluation's step but lacks its loss.
func (j *metricsLog) lacks(e checkpoint.Eval) bool {
	return e.Step > 0 && j.last.Step == e.Step && j.last.EvalLoss == nil
}

// append writes the records of steps that are not in the file yet, and returns the
// file's last step. It adds the evaluation to its step's line, if that is the last one or a new one.
func (j *metricsLog) append(records []train.Record, e checkpoint.Eval) (uint64, error) {
	err := j.withLock(func() error {
		if info, err := j.f.Stat(); err != nil || info.Size() != j.size {
			if err := j.readLastStep(); err != nil { // another leader has written
				return err
			}
		}
		var lines []train.Metrics
		at := j.size
		if j.lacks(e) {
			lines = append(lines, j.last)
			at = j.size - j.lastSize
		}
		for _, r := range records {
			if r.Step > j.last.Step {
				lines = append(lines, train.NewMetrics(r))
			}
		}
		return j.write(at, lines, e)
	})
	if err != nil {
		err = fmt.Errorf("%s: %w", j.f.Name(), err)
	}
	return j.last.Step, err
}

// write replaces the end of the file, from an offset, by lines.
func (j *metricsLog) write(at int64, lines []train.Metrics, e checkpoint.Eval) error {
	var text bytes.Buffer
	for _, m := range lines {
		if m.Step == e.Step {
			m.EvalLoss = new(e.Counters.MeanLoss())
		}
		if err := json.NewEncoder(&text).Encode(m); err != nil {
			return fmt.Errorf("step %d: %w", m.Step, err)
		}
	}
	if _, err := j.f.WriteAt(text.Bytes(), at); err != nil {
		return err
	}
	return j.readLastStep()
}

// truncateAfter removes the lines of later steps.
func (j *metricsLog) truncateAfter(step uint64) error {
	return j.withLock(func() error {
		err := j.readLastStep()
		for err == nil && j.last.Step > step {
			if err = j.f.Truncate(j.size - j.lastSize); err == nil {
				err = j.readLastStep()
			}
		}
		return err
	})
}

func (j *metricsLog) close() error { return j.f.Close() }
