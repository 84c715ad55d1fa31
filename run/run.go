// Package run describes a training run: the files in its directory, its record (run.json), and the events that it
// emits. It also detects signs of trouble in a run's loss curve.
//
// Package launch writes the record when a run begins and when it ends, and replaces the file atomically. All other
// code learns about a run from the record, and guesses nothing from the names of files. A directory without run.json
// is not a run.
package run

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"carillon/internal/bounded"
	"carillon/internal/durable"
	"carillon/internal/hub"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/train"
)

// The names of the files and subdirectories in a run's directory.
const (
	RecordFile      = "run.json"
	MetricsFile     = "metrics.jsonl"
	EventsFile      = "tensorboard/events.out.tfevents.carillon"
	TimelineFile    = "timeline.jsonl"
	PredictionsFile = "predictions.csv"
	DataFile        = "data.shard" // the tokenized data
	SplitFile       = "split.bin"  // the examples on each side of the validation split
	StoreDir        = "store"
	LogDir          = "logs"
	LedgerDir       = "ledger" // the state of its local coordinators
)

// version is the version of run.json.
const version = 2

// Run is a training run: its directory and its record.
type Run struct {
	Dir    string `json:"output_dir"`
	Export string `json:"export,omitempty"` // the directory of the result; "" if the run has no result
	Record
}

// ExportDir returns the name of the subdirectory for a job's result.
func ExportDir(spec job.Spec) string {
	if spec.ExportsFullModel() {
		return "model"
	}
	return "adapter"
}

// Outputs returns the names that every job writes anew in its directory, after DataFile. It leaves out the result and the report.
func Outputs(id job.ID) []string {
	return []string{RecipeFile(id), MetricsFile, EventsFile, TimelineFile, SplitFile, LedgerDir}
}

// StoreOf returns where a local job keeps its checkpoints: the recipe's store, or else a subdirectory of the run.
func StoreOf(saving job.Saving) string {
	return cmp.Or(saving.Store, filepath.Join(saving.OutputDir, StoreDir))
}

// IsTrustedStore reports whether a store address from a run's recipe may be opened although the user has not named it.
// The run may come from a stranger, and an option such as ?endpoint= could send the user's S3 credentials to any server.
func IsTrustedStore(address string) bool { return !strings.Contains(address, "?") }

// FeatureCache returns the directory in which a classifier of the method "feature" caches its vectors. It returns
// "" for other jobs.
func FeatureCache(spec job.Spec) string {
	if !spec.IsFitted() {
		return ""
	}
	return filepath.Join(StoreOf(spec.Saving), "features")
}

// IsFitted reports whether the run fitted a linear model to convergence in one process. Such a run has no steps, nodes
// or checkpoints.
func (r Record) IsFitted() bool {
	return job.IsFitted(r.Method, r.Task)
}

// ExportsFullModel reports whether the run's result is a full model.
func (r Record) ExportsFullModel() bool {
	return job.ExportsFullModel(r.Method, r.Task)
}

// HasTrained reports whether the run has completed a step or exported a result, which another job must not overwrite.
func (r *Run) HasTrained() bool {
	// The record of a run that was killed, or has failed, may not have its steps.
	metrics, err := os.Stat(r.Path(MetricsFile))
	hasMetrics := err == nil && metrics.Size() > 0
	return r.Steps > 0 || r.Export != "" || hasMetrics
}

// Is reports whether dir is the directory of a run.
func Is(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, RecordFile))
	return dir != "" && err == nil
}

// Open reads the record of the run in dir.
func Open(dir string) (*Run, error) {
	r := &Run{Dir: dir}
	text, err := bounded.ReadFile(r.Path(RecordFile), bounded.Config)
	if errors.Is(err, fs.ErrNotExist) {
		if err := hub.CheckTypo(dir); err != nil {
			return nil, job.BadInput(err)
		}
		return nil, job.BadInput(fmt.Errorf("%s is not the directory of a run: it has no %s", dir, RecordFile))
	}
	if err != nil {
		return nil, job.BadInput(fmt.Errorf("%s: %w", r.Path(RecordFile), err))
	}

	if err := r.parse(text); err != nil {
		return nil, job.BadInput(fmt.Errorf("%s: %w", r.Path(RecordFile), err))
	}

	r.SetExport(r.Files.Export)
	return r, nil
}

func (r *Run) parse(text []byte) error {
	if err := json.Unmarshal(text, &r.Record); err != nil {
		return err
	}

	switch {
	case r.Version != version:
		return fmt.Errorf("version %d; this program reads %d", r.Version, version)
	case r.Choice != nil && len(r.Choice.States) == 0:
		return errors.New("choice: it has no states")
	case !filepath.IsLocal(r.Files.Recipe) || !filepath.IsLocal(cmp.Or(r.Files.Export, ".")):
		return fmt.Errorf("files: %q and %q; expected names inside the directory", r.Files.Recipe, r.Files.Export)
	}
	return nil
}

// Save writes the record.
func (r *Run) Save() error {
	r.Version = version
	return durable.WriteJSON(r.Path(RecordFile), r.Record, 0o644)
}

// Path returns the path of a file in the run's directory.
func (r *Run) Path(name string) string { return filepath.Join(r.Dir, name) }

// SetExport records the subdirectory that holds the result. An empty name means that there is no result.
func (r *Run) SetExport(name string) {
	r.Files.Export = name
	r.Export = ""
	if name != "" {
		r.Export = r.Path(name)
	}
}

// RecordExport updates run.json after a model was exported to dir. If dir is a subdirectory of a run, it becomes that
// run's result. If the new weights have a different hash, the recorded scores no longer describe them, and are removed.
func RecordExport(dir, sha256 string) error {
	if !Is(filepath.Dir(dir)) {
		return nil
	}

	r, err := Open(filepath.Dir(dir))
	if err != nil {
		return err
	}

	r.SetExport(filepath.Base(dir))
	if r.AdapterSHA256 != sha256 {
		r.AdapterSHA256 = sha256
		r.Digest = ""
		r.Threshold = 0
		r.ValidationLoss = nil
		r.Scores = nil
		r.Samples = nil
		r.Mistakes = nil
		r.Forgetting = nil
		r.Advice = nil
		r.BaselineAdvice = nil
		r.Files.Predictions = ""
	}
	return r.Save()
}

// Result returns the directory of the adapter or the model. It is an error if the run has none.
func (r *Run) Result() (string, error) {
	if r.Export != "" {
		if _, err := os.Stat(r.Export); err != nil {
			return "", job.BadInput(fmt.Errorf("%s: %w: its directory %s is gone", r.Dir, ErrNoResult, r.Files.Export))
		}
		return r.Export, nil
	}

	if r.State == job.Failed {
		return "", job.BadInput(fmt.Errorf("%s: the run has failed: %s", r.Dir, r.Error))
	}
	if r.State == job.Running {
		return "", job.BadInput(fmt.Errorf("%s: %w: it is still running, or was killed", r.Dir, ErrNoResult))
	}
	return "", job.BadInput(fmt.Errorf("%s: %w: it was stopped after step %d", r.Dir, ErrNoResult, r.Steps))
}

// ErrNoResult means that a run has not finished, or that its result was deleted.
var ErrNoResult = errors.New("the run has no result")

// ResultIn returns the directory of the result if dir is a run. Otherwise it returns dir unchanged.
func ResultIn(dir string) (string, error) {
	if !Is(dir) {
		return dir, nil
	}
	r, err := Open(dir)
	if err != nil {
		return "", err
	}
	return r.Result()
}

// Settings returns the run's recipe with all settings. Its output_dir is the run's current directory.
func (r *Run) Settings() (recipe.Recipe, error) {
	migration := r.recipeMigration()
	saved, err := recipe.Load(r.Path(r.Files.Recipe), migration...)
	if err != nil {
		return saved, err
	}

	_, owner := r.Job.Split()
	saved.Name = saved.Name.OwnedBy(owner)
	saved.Untrusted = true
	if saved, err = saved.With(append(migration, r.movedPaths(saved.Spec())...)...); err != nil {
		return saved, err
	}
	return saved.With(append(r.shiftedPaths(saved.Spec()), "output_dir="+r.Dir)...)
}

// movedPaths repairs a recipe after its project has been moved. The saved recipe contains absolute paths. For each
// that no longer exists, movedPaths returns a change "key=value" that restores the path as the user wrote it, which
// may be relative.
func (r *Run) movedPaths(saved job.Spec) (changes []string) {
	var written struct {
		Base  string          `json:"base_model"`
		Train json.RawMessage `json:"datasets"`
		Test  json.RawMessage `json:"test_datasets"`
		Init  string          `json:"init_from"`
		Store string          `json:"store"`
		Watch string          `json:"watch"`
	}
	_ = json.Unmarshal(r.Recipe, &written) // An unreadable recipe gives no changes.

	add := func(key, value string, savedPaths ...job.Dataset) {
		if value != "" && slices.ContainsFunc(savedPaths, isGone) {
			changes = append(changes, key+"="+value)
		}
	}

	add("base_model", written.Base, job.Dataset{Path: saved.BaseModel})
	add("init_from", written.Init, job.Dataset{Path: saved.InitFrom})
	add("store", written.Store, job.Dataset{Path: saved.Store})
	add("datasets", string(written.Train), saved.Datasets...)
	add("test_datasets", string(written.Test), saved.TestDatasets...)
	add("watch", written.Watch, watchedFiles(saved)...)
	return changes
}

// shiftedPaths repairs the paths that are gone because they have been moved together with the run, and that the user has not written.
// A fork, for example, has them from its parent.
func (r *Run) shiftedPaths(saved job.Spec) (changes []string) {
	shift := func(key, path, suffix string) {
		relative, err := filepath.Rel(saved.OutputDir, path)
		now := job.Dataset{Path: filepath.Join(r.Dir, relative)}
		if err == nil && isGone(job.Dataset{Path: path}) && isOnDisk(now) {
			changes = append(changes, key+"="+now.Path+suffix)
		}
	}

	parent, _ := job.SplitForkPoint(saved.ForkFrom)
	shift("fork_from", parent, strings.TrimPrefix(saved.ForkFrom, parent))
	shift("base_model", saved.BaseModel, "")
	shift("init_from", saved.InitFrom, "")
	for i, d := range saved.Datasets {
		shift(fmt.Sprintf("datasets.%d.path", i), d.Path, "")
	}
	for i, d := range saved.TestDatasets {
		shift(fmt.Sprintf("test_datasets.%d.path", i), d.Path, "")
	}
	return changes
}

// IsSameData reports whether the path in a run's saved recipe names the same files, or the same dataset on the Hub, as another.
func IsSameData(saved, path string) bool {
	absolute, _ := filepath.Abs(path) // Without a working directory, only the first comparison applies.
	return saved == path || saved == absolute
}

func isGone(d job.Dataset) bool {
	return filepath.IsAbs(d.Path) && !isOnDisk(d)
}

// isOnDisk reports whether a dataset's path exists, or is a pattern that matches a file.
func isOnDisk(d job.Dataset) bool {
	if _, err := os.Stat(d.Path); err == nil {
		return true
	}

	matches, _ := filepath.Glob(d.Path)
	return len(matches) > 0
}

// Curve reads the steps in metrics.jsonl. The curve is empty if that file does not exist.
func (r *Run) Curve() (Curve, error) {
	steps, err := train.ReadMetrics(r.Path(MetricsFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return steps, err
}

// RecipeFile returns the name of a job's recipe in its directory.
func RecipeFile(id job.ID) string {
	name, _ := id.Split()
	return string(cmp.Or(name, id)) + ".yaml"
}

// recipeHeader begins the file that WriteRecipe writes. The job's ID and a comma follow.
const recipeHeader = "# The recipe of job "

// HasWrittenRecipe reports whether the RecipeFile of a job in dir is from WriteRecipe, and not a copy under another name.
func HasWrittenRecipe(dir string, id job.ID) bool {
	text, _ := bounded.ReadFile(filepath.Join(dir, RecipeFile(id)), bounded.Config) // An unreadable file has no header.
	rest, hasHeader := strings.CutPrefix(string(text), recipeHeader)
	writer, _, _ := strings.Cut(rest, ",")
	return hasHeader && RecipeFile(job.ID(writer)) == RecipeFile(id)
}

// WriteRecipe writes a recipe with all settings to dir, and returns the file's name. spec must be the result of
// resolving the recipe r. Local paths are made absolute, so that the file works from any directory.
func WriteRecipe(dir string, id job.ID, r recipe.Recipe, spec job.Spec) (name string, err error) {
	all, chosen := r.Complete(spec)

	all, err = all.With(
		"base_model="+hub.Portable(spec.BaseModel),
		"init_from="+hub.Portable(absoluteDir(spec.InitFrom)),
		"store="+absoluteDir(spec.Store),
		"datasets="+string(job.Canonical(withAbsolutePaths(spec.Datasets))),
		"test_datasets="+string(job.Canonical(withAbsolutePaths(spec.TestDatasets))),
		"watch="+absoluteWatch(spec),
	)
	if err != nil {
		return "", err
	}

	// A fork's other paths can be found again from this one, after all have been moved.
	if spec.IsFork() {
		if all, err = all.With("output_dir=" + absoluteDir(spec.OutputDir)); err != nil {
			return "", err
		}
	}

	keys, err := all.YAML()
	if err != nil {
		return "", err
	}

	text := fmt.Sprintf("%s%s, with all settings.\n%s", recipeHeader, id, keys)
	for _, setting := range chosen {
		text += fmt.Sprintf("# chosen: %s: %s\n", setting.Key, setting.Value)
	}

	name = RecipeFile(id)
	return name, durable.WriteFile(filepath.Join(dir, name), []byte(text), 0o644)
}

// absoluteDir returns the absolute path of a directory that exists, and any other name or address unchanged.
func absoluteDir(name string) string {
	if _, err := os.Stat(name); err != nil {
		return name
	}

	path, err := filepath.Abs(name)
	if err != nil {
		return name
	}
	return path
}

func withAbsolutePaths(datasets []job.Dataset) []job.Dataset {
	datasets = slices.Clone(datasets)
	for i, d := range datasets {
		// Leave a path unchanged if it is not on disk, because it may name a dataset on the Hugging Face Hub.
		if path, err := filepath.Abs(d.Path); err == nil && isOnDisk(d) {
			datasets[i].Path = path
		}
	}
	return datasets
}

// Around returns the run in dir, or else the run in the parent of dir. It returns nil if there is neither.
func Around(dir string) *Run {
	if r, err := Open(dir); err == nil {
		return r
	}
	r, _ := Open(filepath.Dir(filepath.Clean(dir)))
	return r
}

// Warn emits a warning, and adds it to the record.
func (r *Run) Warn(env Env, text string) {
	r.Warnings = append(r.Warnings, text)
	env.Emit(Warning{Text: text})
}
