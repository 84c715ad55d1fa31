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
	"carillon/job"
	"carillon/metrics"
	"carillon/run"
)

// Config says where and how trials are trained.
type Config struct {
	Dir       string          // gets a run for each trial; it must be empty, unless Resume is set
	Resume    bool            // continue what Dir has
	Runner    carillon.Runner // nil: this machine
	Folds     int             // score each trial by cross-validation; 0: on the recipe's validation examples
	Answers   int             // prompts to answer, if the metric needs answers; 0: all
	TimeLimit time.Duration   // a run that takes this long is scored as it is then; 0: none

	featureStore string // has the vectors of method feature; "": a folder in Dir
}

// Series is the trials of one recipe.
type Series struct {
	Config
	Metric metrics.Metric
	Plan   *carillon.Plan // the recipe as it is

	common []string     // the changes of all trials
	id     string       // tells the jobs from those of other series in a cluster's store
	user   run.Env      // gets every event
	env    carillon.Env // passes on only what matters of a trial

	untuned map[string]*carillon.Result // see Untuned
}

// Open begins a series of trials of a plan's recipe, or continues it. question is what else must be the same when it is
// resumed, in words. common are changes for all trials.
func Open(ctx context.Context, env carillon.Env, p *carillon.Plan, cfg Config, question string, common ...string) (*Series, error) {
	s := &Series{Config: cfg, Metric: p.Metric(), Plan: p, user: env, env: quiet(env, p.Report().Warnings())}
	s.untuned = map[string]*carillon.Result{}
	s.common = slices.Concat(common, s.validationChanges())
	if cfg.Folds == 0 && p.Report().Validation == 0 {
		return nil, job.BadInput(eval.ErrNoValidationSet)
	}
	if _, err := s.planOf(ctx, Trial{}, min(1, cfg.Folds)); err != nil {
		return nil, err
	}
	corpus, err := p.Corpus(ctx, s.user)
	if err != nil {
		return nil, err
	}
	return s, s.claim(record{
		ID:             rand.Text()[:8],
		Question:       strings.TrimPrefix(fmt.Sprintf("%s, by %s with %d folds", question, s.Metric.Key, cfg.Folds), ", "),
		Spec:           p.Spec,
		BaseSHA256:     fmt.Sprintf("%x", p.Base.Hash),
		ExamplesSHA256: fmt.Sprintf("%x", corpus.Hash()),
	})
}

// validationChanges returns the changes that give all trials the same metric and validation examples, and all folds the same labels.
func (s *Series) validationChanges() []string {
	changes := []string{"metric_for_best_model=" + cmp.Or(s.Plan.Spec.MetricForBestModel, s.choosingMetric())}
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

// choosingMetric returns the metric_for_best_model that changes nothing in a plan without one.
func (s *Series) choosingMetric() string {
	if s.Plan.Spec.LoadBestModelAtEnd {
		return metrics.Loss
	}
	return s.Metric.Key
}

// Vary returns a recipe with changes. It keeps the warm-up if the learning rate changes, and the validation examples if the
// seed does.
func Vary(recipe carillon.Recipe, changes ...string) (carillon.Recipe, error) {
	before := recipe.Spec()
	recipe, err := recipe.With(changes...)
	if before.Auto.Warmup {
		recipe = recipe.WithWarmup()
	}
	if err == nil && recipe.Spec().SeedOfSplit() != before.SeedOfSplit() {
		return recipe.With(fmt.Sprint("split_seed=", before.SeedOfSplit()))
	}
	return recipe, err
}

// recipe returns the recipe with changes, as a job with its own name and store that trains into a folder of the series.
func (s *Series) recipe(folder string, changes []string) (carillon.Recipe, error) {
	recipe, err := Vary(s.Plan.Recipe, changes...)
	if err != nil {
		return recipe, err
	}
	dir, spec := "output_dir="+s.Path(folder), recipe.Spec()
	spec.TaskType = cmp.Or(spec.TaskType, s.Plan.Spec.TaskType)
	switch _, isLocal := s.Runner.(carillon.Local); {
	case spec.IsFitted(): // the first run encodes the texts for all
		return recipe.With(dir, "store="+cmp.Or(s.featureStore, s.Path(run.StoreDir)), "min_nodes=1", "max_nodes=0", "nodes=1")
	case isLocal || s.Runner == nil: // these checkpoints are not worth a bucket
		return recipe.With(dir, "store=")
	}
	recipe.Name = job.IDFor(fmt.Sprintf("%.30s-%s-%08x", recipe.Name, s.id, uint32(job.HashName(folder))))
	return recipe.With(dir)
}

// Note tells the user.
func (s *Series) Note(text string) { s.user.Note(text) }

// Path returns the path of a file in the series' directory.
func (s *Series) Path(name string) string { return filepath.Join(s.Dir, name) }

// quiet returns an Env without the notes that each run would repeat. It passes on a warning once, unless it is known.
func quiet(env carillon.Env, known []string) carillon.Env {
	user, told := env, &sync.Map{}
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
