package isolate

import (
	"context"
	"os"
	"path/filepath"
	"strings"

	"carillon/internal/diskspace"
	"carillon/internal/durable"
	"carillon/job"
	"carillon/model/export"
	"carillon/model/export/gguf"
	"carillon/run"
)

// mergeFactor bounds a merged model and its GGUF file, as a multiple of the base model's size.
const mergeFactor = 4

// merge is the request of Worker.Merge.
type merge struct{ Run, Out, GGUF string }

// Merge writes the result of the run in runDir as a full model into TempDir, and returns its folder. Unless gguf is "", the
// folder also has a file for llama.cpp, with weights of that type, and WARNING.txt if llama.cpp will tokenize differently.
func (w Worker) Merge(ctx context.Context, runDir, gguf string) (dir string, err error) {
	dir = filepath.Join(w.TempDir, "model")
	_, err = w.run(ctx, request{Merge: &merge{runDir, dir, gguf}}, "", nil)
	return dir, err
}

func (m merge) write(ctx context.Context, env run.Env) error {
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

	var options export.MergeOptions
	if m.GGUF != "" {
		options.Dtype = "float32" // The GGUF file is made from unrounded weights.
		if err := gguf.Check(base); err != nil {
			return job.BadInput(err)
		}
	}
	if err := diskspace.Check(m.Out, mergeFactor*sizeOf(base)); err != nil {
		return err
	}
	if r.ExportsFullModel() {
		err = os.CopyFS(m.Out, os.DirFS(r.Export))
	} else {
		_, err = export.MergeScaled(m.Out, base, r.Export, 1, options)
	}
	if err != nil || m.GGUF == "" {
		return err
	}
	_, notes, err := export.GGUF(m.Out, m.GGUF)
	if err != nil || len(notes) == 0 {
		return err
	}
	return durable.WriteFile(filepath.Join(m.Out, "WARNING.txt"), []byte(strings.Join(notes, "\n")+"\n"), 0o644)
}
