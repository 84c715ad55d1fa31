// Package history keeps a job's metrics, and the error with which it has failed, in the store (checkpoint/FORMAT.md#history).
//
// A temporary cluster needs it, because the cluster removes its own files, and its hosts may vanish, before the user returns. After
// an error, a Writer can be called again, and continues where it has stopped.
package history

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"carillon/checkpoint"
	"carillon/cluster/ledger"
	"carillon/job"
	"carillon/objstore"
	"carillon/train"
)

func prefix(id job.ID, identity string) string { return fmt.Sprintf("%s/history/%.16s/", id, identity) }

func failureKey(id job.ID, identity string, incarnation uint64) string {
	return fmt.Sprintf("%s%010d-failure.txt", prefix(id, identity), incarnation)
}

// SplitKey returns the key of the object that says which examples the job with an identity trains on, and which it holds out.
func SplitKey(id job.ID, identity string) string { return prefix(id, identity) + "split" }

// Writer uploads the history that one coordinator knows.
type Writer struct {
	Store objstore.Store

	incarnation uint32
	lastStep    uint64
	lastLine    []byte
	ended       string // the submission whose end was written
}

// HasEnd reports whether Write has succeeded since the job ended.
func (w *Writer) HasEnd(j *ledger.Job) bool { return w.ended == j.Submission }

// Write uploads the metrics that are new since its last call, and the job's error. metricsAfter returns a page of the lines of
// metrics.jsonl after a step.
func (w *Writer) Write(ctx context.Context, j *ledger.Job, metricsAfter func(step uint64) ([]byte, error)) error {
	if j.Incarnation != w.incarnation {
		// A rollback may have replaced lines.
		*w = Writer{Store: w.Store, incarnation: j.Incarnation}
	}

	for {
		// The last step is read again, because its line may have got a validation loss since.
		page, err := metricsAfter(max(w.lastStep, 1) - 1)
		if err != nil {
			return err
		}
		if len(page) == 0 || bytes.Equal(page, w.lastLine) {
			break
		}
		if err := w.writePage(ctx, j, page); err != nil {
			return err
		}
	}

	if j.End == nil {
		return nil
	}
	if j.End.Error != "" {
		key := failureKey(j.ID, j.Info.Identity, uint64(j.Incarnation))
		if err := objstore.PutOnce(ctx, w.Store, key, []byte(j.End.Error)); err != nil {
			return err
		}
	}

	w.ended = j.Submission
	return nil
}

func (w *Writer) writePage(ctx context.Context, j *ledger.Job, page []byte) error {
	steps, err := parse(page)
	if err != nil {
		return err
	}

	key := fmt.Sprintf("%s%010d-%010d-%.16s.jsonl", prefix(j.ID, j.Info.Identity), j.Incarnation, steps[0].Step, objstore.SHA256(page))
	if err := objstore.PutOnce(ctx, w.Store, key, page); err != nil {
		return err
	}

	lines := slices.Collect(bytes.Lines(page))
	w.lastLine = lines[len(lines)-1]
	w.lastStep = steps[len(steps)-1].Step
	return nil
}

func parse(page []byte) (steps []train.Metrics, _ error) {
	for line := range bytes.Lines(page) {
		var m train.Metrics
		if err := json.Unmarshal(line, &m); err != nil {
			return nil, fmt.Errorf("line %d: %w", len(steps)+1, err)
		}
		steps = append(steps, m)
	}
	return steps, nil
}

// Metrics returns the stored metrics of the job with an identity, sorted by step. Steps may be missing.
func Metrics(ctx context.Context, store objstore.Store, id job.ID, identity string) ([]train.Metrics, error) {
	var keys []string
	err := store.List(ctx, prefix(id, identity), func(key string) error {
		if strings.HasSuffix(key, ".jsonl") {
			keys = append(keys, key)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}

	pages := make([][]train.Metrics, len(keys))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(objstore.MaxTransferRequests)
	for i, key := range keys {
		g.Go(func() error {
			page, _, err := objstore.ReadAll(ctx, store, key)
			if err != nil {
				return err
			}
			if pages[i], err = parse(page); err != nil {
				return fmt.Errorf("%s: %w", key, err)
			}
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}

	byStep := map[uint64]train.Metrics{}
	for _, m := range slices.Concat(pages...) {
		if m.IsEvaluated() || !byStep[m.Step].IsEvaluated() {
			byStep[m.Step] = m
		}
	}
	return slices.SortedFunc(maps.Values(byStep), func(a, b train.Metrics) int { return cmp.Compare(a.Step, b.Step) }), nil
}

// Failure is the error with which one incarnation of a job has ended.
type Failure struct {
	Incarnation uint64
	Error       string
}

// LastFailure returns the failure of the job's current incarnation, or the zero Failure if the store has none.
func LastFailure(ctx context.Context, store objstore.Store, id job.ID, identity string) (Failure, error) {
	head, _, err := checkpoint.ReadHead(ctx, store, id)
	if errors.Is(err, objstore.ErrNotExist) {
		return Failure{}, nil
	}
	if err != nil {
		return Failure{}, err
	}

	text, _, err := objstore.ReadAll(ctx, store, failureKey(id, identity, head.Incarnation))
	if errors.Is(err, objstore.ErrNotExist) {
		return Failure{}, nil
	}
	if err != nil {
		return Failure{}, err
	}
	return Failure{Incarnation: head.Incarnation, Error: string(text)}, nil
}
