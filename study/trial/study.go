package trial

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"carillon"
	"carillon/eval"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/metrics"
	"carillon/run"
	"carillon/run/report"
)

// Study says what a recipe gets out of its data: how good it is on all records, and whether more would help.
type Study struct {
	Dir             string           `json:"output_dir"`
	AdapterSHA256   string           `json:"adapter_sha256"` // of the run that was studied
	CrossValidation *CrossValidation `json:"cross_validation,omitempty"`
	LearningCurve   *LearningCurve   `json:"learning_curve,omitempty"`
}

// StudyDir is the folder of a study in its run's directory.
const StudyDir = "study"

// foldsSuffix follows StudyDir if there are folds.
const foldsSuffix = "-%d-folds"

// OpenStudy is Open for a study with cfg.Folds, or fractions as ParseShares returns them, or both. It continues what the
// plan's directory has of it.
func OpenStudy(ctx context.Context, env carillon.Env, p *carillon.Plan, cfg Config, fractions []float64) (_ *Series, err error) {
	if p.Spec.TrainShare > 0 && fractions != nil {
		return nil, job.BadInput(fmt.Errorf("train_share: %v; a learning curve sets it: leave it out", p.Spec.TrainShare))
	}
	cfg.Dir = filepath.Join(p.Spec.OutputDir, StudyDir)
	cfg.Resume = true
	cfg.featureStore = run.StoreOf(p.Spec.Saving) // the run itself has encoded the texts
	if cfg.Folds > 0 {
		cfg.Dir += fmt.Sprintf(foldsSuffix, cfg.Folds)
	}
	if p.Resume {
		if p, err = asBegun(ctx, env, p); err != nil {
			return nil, err
		}
	}
	return Open(ctx, env, p, cfg, "")
}

// UnfinishedStudies returns the directories of the studies in a run's directory that have no table yet.
func UnfinishedStudies(dir string) (all []string) {
	entries, _ := os.ReadDir(dir) // a new run has no directory
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		if _, err := os.Stat(filepath.Join(path, JSONFile)); strings.HasPrefix(e.Name(), StudyDir) && err != nil {
			all = append(all, path)
		}
	}
	return all
}

// FoldsOf returns the directories of the folds of a run's finished cross-validation, or nil. Of several, it takes the one with the
// most folds. One of an earlier result in the same directory does not count.
func FoldsOf(r *carillon.Run) (folds []string, err error) {
	entries, err := os.ReadDir(r.Dir)
	for _, e := range entries {
		var n int
		if _, err := fmt.Sscanf(e.Name(), StudyDir+foldsSuffix, &n); err != nil || n <= len(folds) {
			continue
		}
		s := Series{Config: Config{Dir: r.Path(e.Name())}}
		study := Study{}
		found, err := s.Load(JSONFile, &study)
		if err != nil {
			return nil, err
		}
		if !found || study.AdapterSHA256 != r.AdapterSHA256 {
			continue
		}
		folds = nil
		for fold := range min(n, recipe.MaxFolds) {
			folds = append(folds, s.Path(Folder("", fold+1)))
		}
	}
	return folds, err
}

// asBegun returns the plan of a resumed run's recipe as its user wrote it. The one beside the run has all settings, but
// a fraction of the data may need others.
func asBegun(ctx context.Context, env carillon.Env, p *carillon.Plan) (*carillon.Plan, error) {
	recipe := p.Recipe
	if r, err := carillon.OpenRun(p.Spec.OutputDir); err == nil {
		if err := json.Unmarshal(r.Recipe, &recipe); err != nil {
			return nil, err
		}
	}
	recipe, err := recipe.With(fmt.Sprint("nodes=", p.Spec.Nodes), "metric_for_best_model="+p.Spec.MetricForBestModel)
	if err != nil {
		return nil, err
	}
	return carillon.NewPlan(ctx, quiet(env, nil), recipe)
}

// Study trains the folds and the fractions. full is the run of the recipe itself, which is not trained again.
func (s *Series) Study(ctx context.Context, full *carillon.Run, fractions []float64) (*Study, error) {
	study := &Study{Dir: s.Dir, AdapterSHA256: full.AdapterSHA256}
	trials := make([]Trial, min(1, s.Folds)) // with folds, the one with all examples
	for _, fraction := range fractions[:max(0, len(fractions)-1)] {
		trials = append(trials, Trial{Name: fmt.Sprint("share-", fraction), Changes: []string{fmt.Sprint("train_share=", fraction)}})
	}
	defer s.Queue(ctx, trials...)()
	all, err := s.runFull(ctx, full)
	if err == nil && s.Folds > 0 {
		study.CrossValidation, err = s.crossValidation(ctx, all)
	}
	if err == nil && s.Folds > 0 {
		err = addToReport(full, all.Headline)
	}
	if err == nil && fractions != nil {
		study.LearningCurve, err = s.learningCurve(ctx, fractions, trials[min(1, s.Folds):], all)
	}
	if err != nil {
		return nil, err
	}
	return study, s.Publish(study)
}

// addToReport adds the score of the folds to a run's record and its page.
func addToReport(r *carillon.Run, folds metrics.Headline) error {
	r.CrossValidation = &folds
	curve, err := r.Curve()
	if err != nil {
		return err
	}
	return errors.Join(r.Save(), report.Write(r, curve))
}

// runFull returns the trial with all training examples.
func (s *Series) runFull(ctx context.Context, full *carillon.Run) (Result, error) {
	if s.Folds > 0 {
		return s.Run(ctx, Trial{})
	}
	score, err := s.Measure(ctx, Trial{}, func(p *carillon.Plan) (*carillon.Result, error) {
		return s.Evaluate(ctx, p, full.Export, eval.Options{})
	})
	return Result{Score: score, Runs: []*carillon.Run{full}}, err
}

func (s *Series) learningCurve(ctx context.Context, fractions []float64, trials []Trial, all Result) (*LearningCurve, error) {
	c := &LearningCurve{Metric: s.Metric.Key}
	for i, fraction := range fractions[:len(fractions)-1] {
		r, err := s.Run(ctx, trials[i])
		if err != nil {
			return nil, fmt.Errorf("fraction %v: %w", fraction, err)
		}
		c.add(fraction, r)
	}
	c.add(1, all)
	c.Verdict = c.judge(s.Folds > 0)
	return c, nil
}

// Document returns the human-readable study.
func (s *Study) Document() report.Document {
	d := report.Document{Title: "Cross-validation and learning curve"}
	if s.CrossValidation != nil {
		d.Sections = s.CrossValidation.sections()
	}
	if s.LearningCurve != nil {
		d.Sections = append(d.Sections, s.LearningCurve.section())
	}
	return d
}
