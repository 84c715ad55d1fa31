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

// Study holds a recipe's cross-validation and its learning curve.
type Study struct {
	Dir             string           `json:"output_dir"`
	AdapterSHA256   string           `json:"adapter_sha256"` // hash of the studied run's weights
	CrossValidation *CrossValidation `json:"cross_validation,omitempty"`
	LearningCurve   *LearningCurve   `json:"learning_curve,omitempty"`
}

// studyDir is the subdirectory of a run that holds its study.
const studyDir = "study"

// foldsSuffix is appended to studyDir for a cross-validation, as in "study-5-folds".
const foldsSuffix = "-%d-folds"

// OpenStudy prepares the trials for a cross-validation, a learning curve, or both. cfg.Folds is the number of folds,
// or 0. fractions lists the curve's fractions of the training data in ascending order, ending with 1, or is nil.
// If the plan's output directory holds an earlier study, that study is resumed.
func OpenStudy(ctx context.Context, env carillon.Env, p *carillon.Plan, cfg Config, fractions []float64) (_ *Series, err error) {
	if p.Spec.TrainShare > 0 && fractions != nil {
		return nil, job.BadInput(fmt.Errorf("train_share: %v; a learning curve sets it: leave it out", p.Spec.TrainShare))
	}

	cfg.Dir = filepath.Join(p.Spec.OutputDir, studyDir)
	cfg.Resume = true
	cfg.featureStore = run.StoreOf(p.Spec.Saving) // reuse the embeddings that the run has cached (method "feature")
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

// UnfinishedStudies returns the study directories inside a run's directory that do not contain results yet.
func UnfinishedStudies(dir string) (all []string) {
	entries, _ := os.ReadDir(dir) // A new run has no directory yet, and so no studies.
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), studyDir) {
			continue
		}

		path := filepath.Join(dir, e.Name())
		if _, err := os.Stat(filepath.Join(path, jsonFile)); err != nil {
			all = append(all, path)
		}
	}
	return all
}

// FoldsOf returns the fold directories of a run's finished cross-validation, or nil. If there are several
// cross-validations, it takes the one with the most folds. It ignores a cross-validation if the run's weights have
// changed since.
func FoldsOf(r *carillon.Run) (folds []string, err error) {
	entries, err := os.ReadDir(r.Dir)
	if err != nil {
		return nil, err
	}

	for _, e := range entries {
		var n int
		if _, err := fmt.Sscanf(e.Name(), studyDir+foldsSuffix, &n); err != nil {
			continue
		}
		if n <= len(folds) {
			continue
		}

		s := Series{Dir: r.Path(e.Name())}
		study := Study{}
		found, err := s.Load(jsonFile, &study)
		if err != nil {
			return nil, err
		}
		if !found || study.AdapterSHA256 != r.AdapterSHA256 {
			continue
		}

		folds = nil
		for fold := range min(n, recipe.MaxFolds) {
			folds = append(folds, s.Path(FoldDir("", fold+1)))
		}
	}
	return folds, nil
}

// asBegun plans a resumed run again, from the recipe as the user wrote it. A resumed plan has its defaults already
// resolved for the full dataset, but a trial that trains on a fraction of the data may need different defaults.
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

// Study runs the cross-validation if s.Folds is set, and the learning curve if fractions is not nil. full is the
// finished run of the unchanged recipe, which is not trained again.
func (s *Series) Study(ctx context.Context, full *carillon.Run, fractions []float64) (*Study, error) {
	// Make a trial for each fraction except the last. That one is 1, the full data, which is scored separately below.
	var partial []Trial
	for i := range len(fractions) - 1 {
		partial = append(partial, Trial{
			Name:    fmt.Sprint("share-", fractions[i]),
			Changes: []string{fmt.Sprint("train_share=", fractions[i])},
		})
	}

	var queued []Trial
	if s.Folds > 0 {
		queued = append(queued, Trial{}) // the folds of the unchanged recipe, which runFull trains
	}
	endQueue := s.Queue(ctx, append(queued, partial...)...)
	defer endQueue()

	onAllData, err := s.runFull(ctx, full)
	if err != nil {
		return nil, err
	}

	study := &Study{Dir: s.Dir, AdapterSHA256: full.AdapterSHA256}
	if s.Folds > 0 {
		if study.CrossValidation, err = s.crossValidation(ctx, onAllData); err != nil {
			return nil, err
		}
		if err := addToReport(full, onAllData.Headline); err != nil {
			return nil, err
		}
	}

	if fractions != nil {
		if study.LearningCurve, err = s.learningCurve(ctx, fractions, partial, onAllData); err != nil {
			return nil, err
		}
	}
	return study, s.Publish(study)
}

// addToReport stores the cross-validated score in a run's run.json, and regenerates the run's report.
func addToReport(r *carillon.Run, folds metrics.Headline) error {
	r.CrossValidation = &folds
	curve, err := r.Curve()
	if err != nil {
		return err
	}
	return errors.Join(r.Save(), report.Write(r, curve))
}

// runFull scores the recipe on 100 % of its data. It trains the folds if there are any, and otherwise only
// evaluates the existing run.
func (s *Series) runFull(ctx context.Context, full *carillon.Run) (Result, error) {
	if s.Folds > 0 {
		return s.Run(ctx, Trial{})
	}
	score, err := s.Measure(ctx, Trial{}, func(p *carillon.Plan) (*carillon.Result, error) {
		return s.Evaluate(ctx, p, full.Export, eval.Options{})
	})
	return Result{Score: score, Runs: []*carillon.Run{full}}, err
}

// learningCurve trains trials[i] for each fraction except the last, whose result is given as onAllData.
func (s *Series) learningCurve(ctx context.Context, fractions []float64, trials []Trial, onAllData Result) (*LearningCurve, error) {
	c := &LearningCurve{Metric: s.Metric.Key}
	for i, fraction := range fractions[:len(fractions)-1] {
		r, err := s.Run(ctx, trials[i])
		if err != nil {
			return nil, fmt.Errorf("fraction %v: %w", fraction, err)
		}
		c.add(fraction, r)
	}

	c.add(1, onAllData)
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
