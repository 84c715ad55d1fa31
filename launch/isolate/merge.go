package isolate

import (
	"context"
	"os"
	"path/filepath"
	"strings"

	"carillon/internal/diskspace"
	"carillon/internal/durable"
	"carillon/internal/hub"
	"carillon/run"
)

// mergeFactor estimates the disk space for a merged model and its GGUF file, as a multiple of the base model's size.
const mergeFactor = 4

// Exporter writes the result of the run in runDir to the directory out, in the format "merged" or "gguf". The
// root package provides it, because it imports this one.
type Exporter func(ctx context.Context, env run.Env, runDir, format, out string) error

// merge is the request of Worker.Merge.
type merge struct {
	Run, Out string
	Format   string
}

// Merge writes the result of the run in runDir as a full model into TempDir, and returns the model's directory. That
// directory also has a WARNING.txt if there are warnings, for example that llama.cpp will tokenize differently.
func (w Worker) Merge(ctx context.Context, runDir, format string) (dir string, err error) {
	dir = filepath.Join(w.TempDir, "model")
	_, err = w.run(ctx, request{Merge: &merge{Run: runDir, Out: dir, Format: format}}, "", nil)
	return dir, err
}

func (m merge) write(ctx context.Context, env run.Env, export Exporter) error {
	r, err := run.Open(m.Run)
	if err != nil {
		return err
	}
	recipe, err := r.Settings()
	if err != nil {
		return err
	}

	base := recipe.Spec().BaseModel
	if r.ExportsFullModel() {
		base = r.Export
	}
	if err := env.Locate(ctx, &base); err != nil {
		return err
	}

	if err := diskspace.Check(m.Out, mergeFactor*sizeOf(base)); err != nil {
		return err
	}

	var warnings []string
	env.OnEvent = func(event run.Event) {
		if w, ok := event.(run.Warning); ok {
			warnings = append(warnings, w.Text)
		}
	}
	if err := export(ctx, env, m.Run, m.Format, m.Out); err != nil {
		return err
	}

	// The server removes its paths from the files that it sends, which would make their hashes wrong.
	if err := os.Remove(filepath.Join(m.Out, hub.ReferenceFile)); err != nil {
		return err
	}

	if len(warnings) == 0 {
		return nil
	}
	return durable.WriteFile(filepath.Join(m.Out, "WARNING.txt"), []byte(strings.Join(warnings, "\n")+"\n"), 0o644)
}
