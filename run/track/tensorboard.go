package track

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"carillon/internal/durable"
	"carillon/job/recipe"
	"carillon/run"
)

// tensorBoard appends to the event file in a run's directory. It does not sync the file, because a resumed run
// restores any lost events from metrics.jsonl.
type tensorBoard struct {
	path     string
	id       string
	settings []recipe.Setting
}

func newTensorBoard(r *run.Run) *tensorBoard {
	return &tensorBoard{path: r.Path(run.EventsFile), id: r.TrackingID, settings: hyperparameters(r.Record)}
}

func (*tensorBoard) name() string { return "TensorBoard's event file" }

// open prepares the event file for appending. It truncates an incomplete last event, at which TensorBoard would stop
// reading. If the file is missing, or belongs to a run with a different id, it starts a new file.
func (b *tensorBoard) open(context.Context) (lastSteps, error) {
	data, err := os.ReadFile(b.path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}

	if found := scanEvents(data); found.id == b.id {
		return found.steps, os.Truncate(b.path, int64(found.size))
	}

	if err := os.MkdirAll(filepath.Dir(b.path), 0o755); err != nil {
		return nil, err
	}

	now := time.Now()
	header := append(encodeVersion(now), encodeHyperparameters(now, b.id, b.settings)...)
	return lastSteps{}, durable.WriteFile(b.path, header, 0o644)
}

func (b *tensorBoard) write(_ context.Context, points []point) error {
	file, err := os.OpenFile(b.path, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}

	_, err = file.Write(encodePoints(points))
	return errors.Join(err, file.Close())
}

// end does nothing, because TensorBoard does not show whether a run has finished or failed.
func (*tensorBoard) end(context.Context, run.Record) error { return nil }
