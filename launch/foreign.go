package launch

import (
	"fmt"
	"os"
	"slices"

	"carillon/job"
	"carillon/run"
	"carillon/run/report"
	"carillon/shard"
)

// checkReplacesNothing returns an error if a new run would replace a file in its directory that no run has written. That may be the
// user's own recipe or base model.
func (t *training) checkReplacesNothing() error {
	names := slices.Concat(run.Outputs(t.run.Job), []string{run.DataFile, run.ExportDir(t.spec)}, report.Files())
	if t.SavePredictions {
		names = append(names, run.PredictionsFile)
	}

	// A run writes its tokenized data first, so the files are then those of an earlier attempt. That may have had another name.
	if run.Is(t.run.Dir) || isShard(t.run.Path(run.DataFile)) {
		names = []string{run.RecipeFile(t.run.Job)}
		if run.HasWrittenRecipe(t.run.Dir, t.run.Job) {
			return nil
		}
	}

	for _, name := range names {
		if _, err := os.Lstat(t.run.Path(name)); err == nil {
			return job.BadInput(fmt.Errorf("%s exists, and the run would replace it; move it away, or choose another output_dir",
				t.run.Path(name)))
		}
	}
	return nil
}

func isShard(path string) bool {
	data, err := shard.Open(path)
	if err != nil {
		return false
	}

	_ = data.Close() // It was only read.
	return true
}
