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

// metricsLog writes metrics.jsonl: one line per step, in order, each step once.
//
// A leader that was replaced may not know it yet, so two leaders could write to the same file. Each therefore locks
// the file for a write. If the other one has changed the file, it reads the last line to learn which step comes next.
type metricsLog struct {
	f        *os.File
	size     int64         // size of the file after this leader's last write
	last     train.Metrics // the last line; zero if the file is empty
	lastSize int64         // length of the last line in bytes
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

	l := &metricsLog{f: f}
	if err := l.withLock(l.readLastStep); err != nil {
		f.Close()
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return l, nil
}

// lockTimeout is how long another leader may take to write.
const lockTimeout = time.Second

// withLock calls fn with an exclusive lock on the file. It gives up after lockTimeout, because a suspended process
// could hold the lock forever.
func (l *metricsLog) withLock(fn func() error) error {
	fd := int(l.f.Fd())
	began := time.Now()
	for {
		err := syscall.Flock(fd, syscall.LOCK_EX|syscall.LOCK_NB)
		if err == nil {
			break
		}
		if !errors.Is(err, syscall.EWOULDBLOCK) {
			return err
		}

		if time.Since(began) > lockTimeout {
			return errors.New("another process has locked the file")
		}
		time.Sleep(lockTimeout / 100)
	}
	defer func() { _ = syscall.Flock(fd, syscall.LOCK_UN) }()

	return fn()
}

// lastLineSize is an upper bound on the length of a line, in bytes.
const lastLineSize = 64 << 10

// readLastStep reads the last complete line, and truncates the file after it.
func (l *metricsLog) readLastStep() error {
	info, err := l.f.Stat()
	if err != nil {
		return err
	}

	from := max(0, info.Size()-lastLineSize)
	b, err := io.ReadAll(io.NewSectionReader(l.f, from, info.Size()-from))
	if err != nil {
		return err
	}

	end := bytes.LastIndexByte(b, '\n') + 1
	l.size = from + int64(end)
	l.last = train.Metrics{}
	l.lastSize = 0
	if end == 0 {
		return l.f.Truncate(l.size)
	}

	start := bytes.LastIndexByte(b[:end-1], '\n') + 1
	line := b[start:end]
	if err := json.Unmarshal(line, &l.last); err != nil {
		return fmt.Errorf("the last line %.80q is not a step: %w; move the file away", line, err)
	}

	l.lastSize = int64(len(line))
	return l.f.Truncate(l.size)
}

// lacks reports whether the file's last line is for step e.Step, but has no validation loss yet.
func (l *metricsLog) lacks(e checkpoint.Eval) bool {
	return e.Step > 0 && l.last.Step == e.Step && !l.last.IsEvaluated()
}

// append writes the records of steps that are not in the file yet, and returns the file's last step. It also adds the
// validation loss of the evaluation e to the line of e.Step, if that line is new or is the last one in the file.
// Earlier lines are never rewritten.
func (l *metricsLog) append(records []train.Record, e checkpoint.Eval) (uint64, error) {
	err := l.withLock(func() error {
		// If the size has changed, another leader has written to the file.
		info, err := l.f.Stat()
		isUnchanged := err == nil && info.Size() == l.size
		if !isUnchanged {
			if err := l.readLastStep(); err != nil {
				return err
			}
		}

		var lines []train.Metrics
		at := l.size
		if l.lacks(e) {
			lines = append(lines, l.last)
			at = l.size - l.lastSize
		}
		for _, r := range records {
			if r.Step > l.last.Step {
				lines = append(lines, train.NewMetrics(r))
			}
		}
		return l.write(at, lines, e)
	})

	if err != nil {
		err = fmt.Errorf("%s: %w", l.f.Name(), err)
	}
	return l.last.Step, err
}

// write writes lines at an offset of the file. It adds the validation loss of e to the line of e.Step.
func (l *metricsLog) write(at int64, lines []train.Metrics, e checkpoint.Eval) error {
	var text bytes.Buffer
	for _, m := range lines {
		if m.Step == e.Step {
			m.Evaluation = train.NewEvaluation(e)
		}
		if err := json.NewEncoder(&text).Encode(m); err != nil {
			return fmt.Errorf("step %d: %w", m.Step, err)
		}
	}

	if _, err := l.f.WriteAt(text.Bytes(), at); err != nil {
		return err
	}
	return l.readLastStep()
}

// truncateAfter removes the lines of later steps.
func (l *metricsLog) truncateAfter(step uint64) error {
	return l.withLock(func() error {
		for {
			if err := l.readLastStep(); err != nil {
				return err
			}
			if l.last.Step <= step {
				return nil
			}
			if err := l.f.Truncate(l.size - l.lastSize); err != nil {
				return err
			}
		}
	})
}

func (l *metricsLog) close() error { return l.f.Close() }
