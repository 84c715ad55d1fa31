package trial

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"carillon"
	"carillon/eval"
	"carillon/job"
	"carillon/job/rng"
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
	queue   []*queuedJob                // see Queue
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

// Vary returns a recipe with changes. It keeps the validation examples if the seed changes.
func Vary(recipe carillon.Recipe, changes ...string) (carillon.Recipe, error) {
	before := recipe.Spec()
	recipe, err := recipe.With(changes...)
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
	dir := "output_dir=" + s.Path(folder)
	spec := recipe.Spec()
	task := cmp.Or(spec.TaskType, s.Plan.Spec.TaskType)
	switch _, isLocal := s.Runner.(carillon.Local); {
	case job.IsFitted(spec.Method, task): // the first run encodes the texts for all
		return recipe.With(dir, "store="+cmp.Or(s.featureStore, s.Path(run.StoreDir)), "min_nodes=1", "max_nodes=0", "nodes=1")
	case isLocal || s.Runner == nil: // these checkpoints are not worth a bucket
		return recipe.With(dir, "store=")
	}
	recipe.Name = job.IDFor(fmt.Sprintf("%.30s-%s-%08x", recipe.Name, s.id, uint32(rng.HashName(folder))))
	return recipe.With(dir)
}

// Note tells the user.
func (s *Series) Note(text string) { s.user.Note(text) }

// Path returns the path of a file in the series' directory.
func (s *Series) Path(name string) string { return filepath.Join(s.Dir, name) }

// quiet returns an Env without the notes that each run would repeat. It passes on a warning once, unless it is known.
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

// maxAhead is how many jobs a series has in a cluster at once. It leaves room in the queue for others.
const maxAhead = 100

// queuedJob is a fold of a trial that Run will be asked for.
type queuedJob struct {
	trial Trial
	fold  int
	tried bool
	id    job.ID // "": the cluster cannot have it
	taken bool   // the cluster has it
}

// Queue announces the next calls of Run, in their order. A cluster then trains those trials side by side, while this machine still
// tokenizes and scores one at a time. end stops the jobs that Run was not asked for.
func (s *Series) Queue(ctx context.Context, trials ...Trial) (end func()) {
	if _, inCluster := s.Runner.(carillon.Cluster); !inCluster {
		return func() {}
	}
	for _, t := range trials {
		for fold := min(1, s.Folds); fold <= s.Folds; fold++ {
			s.queue = append(s.queue, &queuedJob{trial: t, fold: fold})
		}
	}
	return func() { s.drop(ctx, len(s.queue)) }
}

// submitFrom submits a plan's job and those after it, if it is queued. It reports whether the cluster has that job.
func (s *Series) submitFrom(ctx context.Context, p *carillon.Plan) bool {
	i := slices.IndexFunc(s.queue, func(j *queuedJob) bool { return s.Path(Folder(j.trial.Name, j.fold)) == p.Spec.OutputDir })
	if i < 0 {
		return false
	}
	s.drop(ctx, i) // they have ended, or another fold or seed of their trial has failed
	for _, j := range s.queue[:min(len(s.queue), maxAhead)] {
		if !j.tried && ctx.Err() == nil {
			s.submit(ctx, j)
		}
	}
	return s.queue[0].taken
}

// submit ignores errors. Run tries that job again, so it meets errors in the same order as on one machine.
func (s *Series) submit(ctx context.Context, j *queuedJob) {
	j.tried = true
	p, err := s.planOf(ctx, j.trial, j.fold)
	if err != nil || p.Spec.IsFitted() || isScored(resumeIfBegun(p)) {
		return
	}
	c := s.cluster()
	c.NoWait = true
	j.id = p.Recipe.Name
	_, err = carillon.Train(ctx, s.env, p, carillon.TrainOptions{Runner: c, PauseAfter: pauseOf(p, j.trial.Until)})
	j.taken = err == nil || errors.Is(err, carillon.ErrJobExists) // from a process that was killed
}

// cluster returns the Runner of a series in a cluster. Its time limit does not count the wait in the queue.
func (s *Series) cluster() carillon.Cluster {
	c := s.Runner.(carillon.Cluster)
	c.UniqueName = true
	c.KeepRunning = false
	c.Scheduling.TimeLimit = cmp.Or(s.TimeLimit, c.Scheduling.TimeLimit)
	return c
}

// drop stops the first n jobs of the queue, also if ctx has ended.
func (s *Series) drop(ctx context.Context, n int) {
	var ids []job.ID
	for _, j := range s.queue[:n] {
		ids = append(ids, j.id)
	}
	s.queue = s.queue[n:]
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
	defer cancel()
	if err := s.cluster().Client.StopAll(ctx, "its series of trials does not wait for it", ids...); err != nil {
		s.user.Emit(run.Warning{Text: fmt.Sprintf("trials may still be running in the cluster (%v); carillon jobs list shows them", err)})
	}
}
