package cli

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"carillon/internal/terminal"
	"carillon/run"
)

// logName is the file in a run's log directory that receives all messages of the commands.
const logName = "carillon.log"

// runLog appends messages to the log of a run. It buffers them until the run's directory is known. A nil runLog
// drops all messages.
type runLog struct {
	dir     string
	pending bytes.Buffer
}

// startIn sets the run's directory. Later calls, which come from the run's cross-validation folds, are ignored.
func (l *runLog) startIn(runDir string) {
	if l != nil && l.dir == "" {
		l.dir = filepath.Join(runDir, run.LogDir)
	}
}

func (l *runLog) add(message string) error {
	if l == nil {
		return nil
	}

	fmt.Fprintln(&l.pending, time.Now().Format(time.DateTime), terminal.Escape(message))
	if l.dir == "" {
		return nil
	}

	if err := os.MkdirAll(l.dir, 0o755); err != nil {
		return err
	}
	file, err := os.OpenFile(filepath.Join(l.dir, logName), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}

	_, err = l.pending.WriteTo(file)
	return errors.Join(err, file.Close())
}
