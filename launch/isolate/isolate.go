// Package isolate previews, trains and merges in a child process with limits, for programs that take untrusted data and recipes.
//
// A Worker starts a child, sends it one request, and passes its events on. The child monitors its own heap and the datasets
// that it keeps on disk. The parent monitors the memory of the child and its nodes, and the size of their directories.
//
// A small file can need any amount of memory or disk, for example if it is compressed, or has millions of columns. A
// child that exceeds a limit is stopped, and the caller gets a *job.InputError. If the child exits without a reply, the
// caller gets ErrCrashed. The child exits when its parent does.
package isolate

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/dustin/go-humanize"

	"carillon/internal/subprocess"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/run"
)

// Verb is the subcommand that starts the child process: `carillon worker`.
const Verb = "worker"

// Worker runs requests in child processes. A limit of 0 means no limit.
type Worker struct {
	Env run.Env
	// TempDir is the child's directory for temporary files. It must exist, and the caller removes it.
	TempDir string
	// MaxMemory limits the bytes of memory of the child and its nodes, excluding mapped files.
	MaxMemory int64
	// MaxDisk limits the bytes in TempDir and the run's directory.
	MaxDisk int64
	// MaxDatasetBytes limits the bytes of records and tokens that the child may keep in temporary files.
	MaxDatasetBytes int64
	// MaxClasses limits a classifier's number of classes, because an evaluation keeps the logits of each for every record.
	MaxClasses int
}

// The errors that a Worker returns may wrap these errors. Test for them with errors.Is.
var (
	ErrCrashed   = errors.New("the process has crashed")
	ErrDiskLimit = errors.New("of disk space, which is the limit")
)

var errMemoryLimit = errors.New("of memory, which is the limit")

func memoryError(limit int64) error {
	return job.BadInput(fmt.Errorf("this takes more than %s %w: use less data, or a smaller model or batch",
		humanize.Bytes(uint64(limit)), errMemoryLimit))
}

func diskError(limit int64) error {
	return job.BadInput(fmt.Errorf("this takes more than %s %w", humanize.Bytes(uint64(limit)), ErrDiskLimit))
}

func (w Worker) checkClasses(objective job.Objective) error {
	if w.MaxClasses > 0 && objective.TaskType == tasks.SeqCls && len(objective.Labels) > w.MaxClasses {
		return job.BadInput(fmt.Errorf("there are %d classes, and the limit is %d: is the right column predicted?",
			len(objective.Labels), w.MaxClasses))
	}
	return nil
}

const (
	monitorInterval = 250 * time.Millisecond
	saveTimeout     = 5 * time.Minute // the time that a stopped run gets to save a checkpoint
)

// ErrDiscard can be given as the cause when a context is cancelled. The run then stops at once, without saving.
var ErrDiscard = errors.New("the run is discarded")

// run starts a child for a request, and returns the child's reply. The files in runDir count toward MaxDisk.
func (w Worker) run(ctx context.Context, r request, runDir string, onPlan func(Planned)) (reply, error) {
	r.Worker = w
	program, err := subprocess.Self()
	if err != nil {
		return reply{}, err
	}
	line, err := json.Marshal(r)
	if err != nil {
		return reply{}, err
	}
	if err := ctx.Err(); err != nil {
		return reply{}, err
	}

	out := &receiver{env: w.Env, onPlan: onPlan}
	child, err := subprocess.Start(Verb, []string{program, Verb}, []string{"TMPDIR=" + w.TempDir}, out)
	if err != nil {
		return reply{}, err
	}
	_ = child.WriteStdin(string(line) + "\n") // This fails only if the child has ended.

	// If the context is cancelled during training, give the child time to save a checkpoint before killing it.
	exceeded := w.monitor(ctx, child, runDir)
	maySave := exceeded == nil && out.started.Load() && !errors.Is(context.Cause(ctx), ErrDiscard)
	if maySave {
		child.Signal(syscall.SIGTERM)
		saving, cancel := context.WithTimeout(context.WithoutCancel(ctx), saveTimeout)
		defer cancel()
		exceeded = w.monitor(saving, child, runDir)
	}
	if err := child.KillTree(); err != nil {
		return reply{}, err
	}

	switch {
	case exceeded != nil:
		return reply{}, exceeded
	case out.reply != nil && out.reply.Error != nil && out.reply.Error.OutOfMemory:
		return *out.reply, memoryError(w.MaxMemory)
	case out.reply != nil:
		return *out.reply, out.reply.Error.decode()
	case ctx.Err() != nil:
		return reply{}, ctx.Err()
	}
	return reply{}, fmt.Errorf("%w: %v", ErrCrashed, child.ExitError())
}

// monitor returns when the child or the context has ended, or with an error when the child exceeds a limit.
func (w Worker) monitor(ctx context.Context, child *subprocess.Process, runDir string) error {
	tick := time.Tick(monitorInterval)
	for {
		select {
		case <-child.Done():
			return nil
		case <-ctx.Done():
			return nil
		case <-tick:
		}

		if w.MaxMemory > 0 && child.TreeMemory() > w.MaxMemory {
			return memoryError(w.MaxMemory)
		}
		if w.MaxDisk > 0 && sizeOf(w.TempDir)+sizeOf(runDir) > w.MaxDisk {
			return diskError(w.MaxDisk)
		}
	}
}

// sizeOf returns the total size of the files in a directory, which may be missing or changing.
func sizeOf(dir string) (size int64) {
	_ = filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error {
		if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() {
			size += info.Size()
		}
		return nil
	})
	return size
}
