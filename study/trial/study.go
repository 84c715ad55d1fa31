package trial

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"carillon"
	"carillon/eval"
	"carillon/job"
	"carillon/run/report"
)

// Study says what a recipe gets out of its data: how good it is on all records, and whether more would help.
type Study struct {
	Dir             string           `json:"output_dir"`
	CrossValidation *CrossValidation `json:"cross_validation,omitempty"`
	LearningCurve   *LearningCurve   `json:"learning_curve,omitempty"`
}

// StudyDir is the folder of a study in its run's directory.
const StudyDir = "study"

// OpenStudy is Open for a study with cfg.Folds, or shares as ParseShares returns them, or both. It continues what the
// plan's directory has of it.
func OpenStudy(ctx context.Context, env carillon.Env, p *carillon.Plan, cfg Config, shares []float64) (_ *Series, err error) {
	if p.Spec.TrainShare > 0 && shares != nil {
		return nil, job.BadInput(fmt.Errorf("train_share: %v; a learning curve sets it: leave it out", p.Spec.TrainShare))
	}
	cfg.Dir, cfg.Resume = filepath.Join(p.Spec.OutputDir, StudyDir), true
	if cfg.Folds > 0 {
		cfg.Dir += fmt.Sprintf("-%d-folds", cfg.Folds)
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

// asBegun returns the plan of a resumed run's recipe as its user wrote it. The one beside the run has all settings, but
// a share of the data may need others.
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

// Study trains the folds and the shares. whole is the run of the recipe itself, which is not trained again.
func (s *Series) Study(ctx context.Context, whole *carillon.Run, shares []float64) (*Study, error) {
	study := &Study{Dir: s.Dir}
	all, err := s.runWhole(ctx, whole)
	if err == nil && s.Folds > 0 {
		study.CrossValidation, err = s.crossValidation(ctx, all)
	}
	if err == nil && shares != nil {
		study.LearningCurve, err = s.learningCurve(ctx, shares, all)
	}
	if err != nil {
		return nil, err
	}
	return study, s.Publish(study)
}

// runWhole returns the trial with all training examples.
func (s *Series) runWhole(ctx context.Context, whole *carillon.Run) (Result, error) {
	if s.Folds > 0 {
		return s.Run(ctx, Trial{})
	}
	score, err := s.Measure(ctx, Trial{}, func(p *carillon.Plan) (*carillon.Result, error) {
		return s.Evaluate(ctx, p, whole.Export, eval.Options{})
	})
	return Result{Score: score, Runs: []*carillon.Run{whole}}, err
}

func (s *Series) learningCurve(ctx context.Context, shares []float64, all Result) (*LearningCurve, error) {
	c := &LearningCurve{Metric: s.Metric.Key}
	for _, share := range shares[:len(shares)-1] {
		r, err := s.Run(ctx, Trial{Name: fmt.Sprint("share-", share), Changes: []string{fmt.Sprint("train_share=", share)}})
		if err != nil {
			return nil, fmt.Errorf("share %v: %w", share, err)
		}
		c.add(share, r)
	}
	c.add(1, all)
	c.Verdict = c.judge()
	return c, nil
}

// Document returns the study for people.
func (s *Study) Document() report.Document {
	d := report.Document{Title: "What the data gives"}
	if s.CrossValidation != nil {
		d.Sections = s.CrossValidation.sections()
	}
	if s.LearningCurve != nil {
		d.Sections = append(d.Sections, s.LearningCurve.section())
	}
	return d
}
