package jobs

import (
	"cmp"
	"context"
	"os"
	"path/filepath"

	"carillon"
	"carillon/internal/durable"
)

const (
	diskReserve = 256 << 20 // bytes that uploads and the start of a job leave free, for records
	maxHelpers  = 2         // processes for previews and merges; each gets a quarter of a job's memory
	maxClasses  = 1000

	// A job may spill minSpill bytes, and spillFactor times the size of its files, which may be compressed.
	minSpill, spillFactor = 256 << 20, 50
)

// scratchDir has the temporary folders. Each one's name begins with the id of its job or file.
func (q *Queue) scratchDir() string { return filepath.Join(q.Dir, "tmp") }

// newWorker returns a worker for a job or a file. The caller removes its TempDir.
func (q *Queue) newWorker(id string, r Request, memory int64) (w carillon.Worker, err error) {
	w = carillon.Worker{Env: q.Env, MaxMemory: memory, MaxDisk: q.JobDisk, MaxSpill: minSpill, MaxClasses: maxClasses}
	w.Env.OnEvent = nil
	for _, f := range q.Files() {
		if f.ID == r.TrainingFile || f.ID == r.ValidationFile {
			w.MaxSpill += spillFactor * f.Bytes
		}
	}
	w.MaxSpill = min(w.MaxSpill, cmp.Or(q.JobDisk, w.MaxSpill))
	if err := durable.MkdirAll(q.scratchDir(), 0o700); err != nil {
		return w, err
	}
	w.TempDir, err = os.MkdirTemp(q.scratchDir(), filepath.Base(id)+"-")
	return w, err
}

// Preview plans a request without training it. With an error, the preview has what was known until then.
func (q *Queue) Preview(ctx context.Context, r Request) (p carillon.Preview, err error) {
	text, err := q.recipeText(r, "preview")
	if err != nil {
		return p, err
	}
	recipe, err := parseRecipe("preview", text)
	if err != nil {
		return p, err
	}
	ctx, cancel := context.WithTimeout(ctx, q.PreviewTimeout)
	defer cancel()
	free, err := q.helpers.Wait(ctx)
	if err != nil {
		return p, err
	}
	defer free()
	w, err := q.newWorker(r.TrainingFile, r, q.JobMemory/4)
	if err != nil {
		return p, err
	}
	defer os.RemoveAll(w.TempDir) // else the next start of the server does it
	return w.Preview(ctx, recipe)
}
