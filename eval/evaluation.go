package eval

import (
	"context"

	"carillon/metrics"
	"carillon/predict"
	"carillon/run"
)

// Evaluation names models, and the records that all of them are evaluated on.
type Evaluation struct {
	// Models are the models to evaluate. If Data is a run, the model that it has trained is appended. If Data is a
	// recipe, the default is the model that the recipe starts from.
	Models []predict.NamedModel
	// Data is a data file, or a run or a recipe whose validation set is used.
	Data string
	// Changes set recipe keys that say how Data is read, in the form "key=value".
	Changes []string

	predict.OpenOptions

	// WithBase also evaluates the base model of the first model. Its report comes last.
	WithBase bool
	// By names the columns that the scores are broken down by. See [Result.By].
	By string
	// Answers is the number of prompts that a language model answers.
	Answers int
	// MaxNewTokens limits the length of an answer. The default is the length of the longest training answer.
	MaxNewTokens int
}

// Report holds the scores of one model in an Evaluation.
type Report struct {
	Model string `json:"model"`
	metrics.Scores
	By      map[string]metrics.Scores `json:"by,omitempty"`
	Samples []run.Sample              `json:"samples,omitempty"` // the first answers

	Subgroups []string `json:"-"` // the keys of By, in order
	Result    *Result  `json:"-"`
}

const reportedAnswers = 10

// Run returns a report for each model.
func (e Evaluation) Run(ctx context.Context, env run.Env) ([]Report, error) {
	source, models, err := e.Open(ctx, env)
	if err != nil {
		return nil, err
	}
	defer models[0].Close()

	baseIndex := len(models) // the index at which WithBase appends the base model
	if e.WithBase {
		base, err := models[0].Base(ctx)
		if err != nil {
			return nil, err
		}
		models = append(models, base)
	}

	results := make([]*Result, len(models))
	for i, m := range models {
		if results[i], err = e.evaluate(ctx, source, m); err != nil {
			return nil, err
		}
		results[i].Metric = results[0].Metric // All reports use the same main metric.

		if text := otherScoring(results[0], results[i]); text != "" {
			env.Emit(run.Warning{Text: text})
		}
	}

	reports := make([]Report, len(results))
	for i, r := range results {
		if e.WithBase && i != baseIndex {
			if models[i].HasSameBase(models[0]) {
				r.Untuned = results[baseIndex]
			} else {
				env.Emit(run.Warning{Text: r.Model + " names another base model, so it is not compared with that of " + models[0].Name})
			}
		}

		if reports[i], err = e.report(r); err != nil {
			return nil, err
		}
	}

	if source.run != nil {
		// Linear baselines, such as TF-IDF, are fitted only at the end of training. Copy the comparisons that the run
		// recorded then into the report of the run's own model, which is the last one before the base model.
		reports[baseIndex-1].KeepFittedBaselines(source.run.Scores)
	}
	return reports, nil
}

// Open opens the data and at least one model. Closing one of the models closes all.
func (e Evaluation) Open(ctx context.Context, env run.Env) (*Source, []*predict.Model, error) {
	source, err := openSource(env, e.Data, e.Changes)
	if err != nil {
		return nil, nil, err
	}

	models, err := source.openModels(ctx, e.OpenOptions, e.Models)
	return source, models, err
}

func (e Evaluation) evaluate(ctx context.Context, source *Source, m *predict.Model) (*Result, error) {
	d, err := source.Read(ctx, m)
	if err != nil {
		return nil, err
	}

	if e.By != "" {
		if err := d.CheckField(e.By); err != nil {
			return nil, err
		}
	}
	return EvaluateData(ctx, m, d, Options{Answers: e.Answers, MaxNewTokens: e.MaxNewTokens, CrossFit: true})
}

func (e Evaluation) report(r *Result) (Report, error) {
	report := Report{Model: r.Model, Scores: r.Judged(), Samples: r.Samples(reportedAnswers), Result: r}
	if e.By == "" {
		return report, nil
	}

	subgroups, err := r.By(e.By)
	if err != nil {
		return Report{}, err
	}

	report.By = map[string]metrics.Scores{}
	for _, g := range subgroups {
		report.Subgroups = append(report.Subgroups, g.Value)
		report.By[g.Value] = g.Judged()
	}
	return report, nil
}

// ForgettingReport says how far a language model has moved from its base model.
type ForgettingReport struct {
	Model string `json:"model"`
	run.Forgetting
}

// Forgetting compares each model with its base model, and returns the change of the loss and the KL divergence.
// It ignores WithBase, By, Answers and MaxNewTokens.
func (e Evaluation) Forgetting(ctx context.Context, env run.Env) ([]ForgettingReport, error) {
	source, models, err := e.Open(ctx, env)
	if err != nil {
		return nil, err
	}
	defer models[0].Close()

	var reports []ForgettingReport
	for _, m := range models {
		d, err := source.Read(ctx, m)
		if err != nil {
			return nil, err
		}

		forgetting, err := forgettingOf(ctx, m, d)
		if err != nil {
			return nil, err
		}
		reports = append(reports, ForgettingReport{Model: m.Name, Forgetting: forgetting})
	}
	return reports, nil
}
