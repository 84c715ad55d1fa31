package isolate

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"github.com/dustin/go-humanize"

	"carillon/data/cache"
	"carillon/job"
)

// Command is the main function of the child process that a Worker starts. The process must exit when Command returns,
// because the goroutine that handles the request may still be running.
func Command(ctx context.Context, export Exporter, stdin io.Reader, out io.Writer) error {
	var r request
	if err := json.NewDecoder(stdin).Decode(&r); err != nil {
		return err
	}

	s := &sender{out: out}
	r.Worker.Env.OnEvent = s.sendEvent
	r.Worker.Env.NoDatasetCache = true // When a user deletes an uploaded file, no copy may remain.

	// The reply comes from whichever happens first: the work ends, a limit is exceeded, or the parent exits.
	replies := make(chan reply, 3)
	go func() { replies <- r.answer(ctx, export, s) }()
	go func() { replies <- reply{Error: encodeError(r.Worker.awaitLimit())} }()
	go func() {
		// The parent keeps stdin open, so the end of stdin means that it has exited. The child must then exit too, because a
		// restarted parent may need the run's directory at once.
		_, _ = io.Copy(io.Discard, stdin)
		replies <- reply{Error: encodeError(errors.New("the parent has ended"))}
	}()

	first := <-replies
	return s.send(message{Reply: &first})
}

func (r request) answer(ctx context.Context, export Exporter, s *sender) (answer reply) {
	var err error
	switch {
	case r.Preview != nil:
		err = answer.Preview.fill(ctx, r.Worker, *r.Preview)
	case r.Train != nil:
		err = r.Train.train(ctx, r.Worker, s)
	case r.Merge != nil:
		err = r.Merge.write(ctx, r.Worker.Env, export)
	}
	answer.Error = encodeError(err)
	return answer
}

// awaitLimit blocks until this process exceeds MaxMemory or MaxDatasetBytes, and returns the error for that limit. The child
// checks these limits itself, because the parent polls the memory less often, and cannot count those bytes.
func (w Worker) awaitLimit() error {
	if w.MaxMemory > 0 {
		// Make the garbage collector work harder from 3/4 of the limit. Otherwise mere garbage could exceed the limit.
		debug.SetMemoryLimit(w.MaxMemory / 4 * 3)
	}

	heap := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}}
	tick := time.Tick(10 * time.Millisecond)
	for {
		metrics.Read(heap)
		if w.MaxMemory > 0 && heap[0].Value.Uint64() > uint64(w.MaxMemory) {
			return memoryError(w.MaxMemory)
		}
		if w.MaxDatasetBytes > 0 && cache.Written() > w.MaxDatasetBytes {
			return job.BadInput(fmt.Errorf("the data expands to more than %s, which is the limit for files of this size",
				humanize.Bytes(uint64(w.MaxDatasetBytes))))
		}
		<-tick
	}
}
