package trial

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"carillon"
	"carillon/eval"
	"carillon/internal/version"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/job/rng"
	"carillon/metrics"
	"carillon/run"
)

// Config says where and how trials are trained.
type Config struct {
	Dir       string          // the output directory, which must be empty unless Resume is set
	Resume    bool            // whether to continue the series in Dir
	Runner    carillon.Runner // where trials are trained; nil for this machine
	Folds     int             // number of cross-validation folds; 0 uses the recipe's validation set
	Answers   int             // number of completions to generate if the metric scores generated text; 0 for all
	TimeLimit time.Duration   // time after which a run is stopped and scored; 0 for no limit

	// featureStore is where the fine-tuning method "feature" caches its embeddings. It defaults to a store in Dir.
	featureStore string
}

// Series trains and scores the trials of one recipe.
type Series struct {
	Config
	Metric metrics.Metric
	Plan   *carillon.Plan // the plan of the unchanged recipe

	common []string     // the recipe changes that all trials share
	id     string       // a random id that makes the job names unique in a cluster
	user   run.Env      // the caller's environment
	env    carillon.Env // the trials' environment, which drops repetitive events

	isOfOtherVersion bool // another version of Carillon may have begun the series

	untuned map[string]*carillon.Result // cached evaluations of the base model before fine-tuning
	queue   []*queuedJob                // the upcoming jobs, which are submitted to a cluster in advance
}

// Open begins or resumes a series of trials of a plan's recipe. description says what the trials vary, and must be
// the same when the series is resumed. common lists recipe changes for all trials.
func Open(ctx context.Context, env carillon.Env, p *carillon.Plan, cfg Config, description string, common ...string) (*Series, error) {
	p, err := withEarlierDefaults(ctx, env, p, cfg)
	if err != nil {
		return nil, err
	}

	s := &Series{
		Config:  cfg,
		Metric:  p.Metric(),
		Plan:    p,
		user:    env,
		env:     quiet(env, p.Report().Warnings()),
		untuned: map[string]*carillon.Result{},
	}
	s.common = slices.Concat(common, s.validationChanges())

	if cfg.Folds == 0 && p.Report().Validation == 0 {
		return nil, job.BadInput(eval.ErrNoValidationSet)
	}
	if _, err := s.planOf(ctx, Trial{}, s.firstFold()); err != nil {
		return nil, err
	}

	hashes, err := p.DataHashes(ctx, s.user)
	if err != nil {
		return nil, err
	}
	baseHash, err := p.Base.Hash()
	if err != nil {
		return nil, err
	}

	err = s.claim(record{
		ID:             rand.Text()[:8],
		Question:       strings.TrimPrefix(fmt.Sprintf("%s, by %s with %d folds", description, s.Metric.Key, cfg.Folds), ", "),
		Spec:           p.Spec,
		BaseSHA256:     fmt.Sprintf("%x", baseHash),
		ExamplesSHA256: hashes.Examples,
		Program:        version.Program(),
		IdentityFormat: recipe.IdentityFormat,
	})
	return s, err
}

// firstFold returns the number of a trial's first fold. A trial without cross-validation has only fold 0.
func (s *Series) firstFold() int { return min(1, s.Folds) }

// validationChanges returns the changes that give all trials the same metric and validation examples, and all
// folds the same labels.
func (s *Series) validationChanges() []string {
	changes := []string{"metric_for_best_model=" + s.Metric.Key}
	if s.Folds == 0 {
		return changes
	}

	changes = append(changes, "val_set_size=0", "test_datasets=[]", fmt.Sprint("num_folds=", s.Folds))
	if labels := s.Plan.Spec.Labels; labels != nil {
		text, _ := json.Marshal(labels)
		changes = append(changes, "labels="+string(text))
	}
	return changes
}

// Vary applies changes to a recipe. If they change the seed, it pins split_seed, so that the validation set stays the same.
func Vary(recipe carillon.Recipe, changes ...string) (carillon.Recipe, error) {
	original := recipe.Spec()
	changed, err := recipe.With(changes...)
	if err != nil {
		return changed, err
	}

	if changed.Spec().SeedOfSplit() != original.SeedOfSplit() {
		return changed.With(fmt.Sprint("split_seed=", original.SeedOfSplit()))
	}
	return changed, nil
}

// recipe returns the changed recipe for a job that trains into a subdirectory of the series.
func (s *Series) recipe(subdir string, changes []string) (carillon.Recipe, error) {
	recipe, err := Vary(s.Plan.Recipe, changes...)
	if err != nil {
		return recipe, err
	}

	dir := "output_dir=" + s.Path(subdir)
	spec := recipe.Spec()
	task := cmp.Or(spec.TaskType, s.Plan.Spec.TaskType)
	_, isLocal := s.Runner.(carillon.Local)

	switch {
	case job.IsFitted(spec.Method, task):
		// This method fits a linear model on the frozen base model's embeddings. The trials share a store that caches
		// the embeddings, so that only the first trial has to compute them.
		store := cmp.Or(s.featureStore, s.Path(run.StoreDir))
		return recipe.With(dir, "store="+store, "min_nodes=1", "max_nodes=0", "nodes=1")
	case isLocal || s.Runner == nil:
		// The recipe's store may be a remote bucket. A local trial's checkpoints are not worth uploading, so clear
		// the setting, which keeps them in the trial's directory.
		return recipe.With(dir, "store=")
	}

	// In a cluster, each job needs a unique name.
	recipe.Name = job.IDFor(fmt.Sprintf("%.30s-%s-%08x", recipe.Name, s.id, uint32(rng.HashName(subdir))))
	return recipe.With(dir)
}

// Note shows a message to the user.
func (s *Series) Note(text string) { s.user.Note(text) }

// Path returns the path of a file in the series' directory.
func (s *Series) Path(name string) string { return filepath.Join(s.Dir, name) }

// quiet returns an Env that filters out the messages that every trial would repeat. It drops all notes, and emits
// each warning only once. known lists the warnings that the user has already seen.
func quiet(env carillon.Env, known []string) carillon.Env {
	user := env
	told := &sync.Map{}
	for _, text := range known {
		told.Store(text, true)
	}

	env.OnEvent = func(event run.Event) {
		switch e := event.(type) {
		case run.Note, run.Saved:
			return
		case run.Warning:
			if _, again := told.LoadOrStore(e.Text, true); again {
				return
			}
		}
		user.Emit(event)
	}
	return env
}
