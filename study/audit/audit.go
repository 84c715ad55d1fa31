// Package audit measures whether a model treats subgroups of records differently.
//
// Run evaluates the model, and divides the records into subgroups by a column, such as gender. It tests whether a
// subgroup's error rates differ from the error rates of all other records. Such a difference is called a gap. Run
// also tests whether a gap is wider than it is in the labels, or was before fine-tuning. A significant gap is a
// finding, and the user must judge whether it is acceptable.
//
// The p-values are corrected for multiple testing, so a fair model has a finding in at most 5 % of audits. Related
// records, such as copies of one text, form a statistical cluster, and do not count as independent samples.
//
// Counterfactual pairs are texts that differ only in the subgroup, such as "he is a nurse" and "she is a nurse". A
// column can identify them, or they can be made by swapping words. They need no labels.
//
// An invalid column, class or word list is a *job.InputError. The report counts the records that cannot be
// measured or belong to no pair, and names the subgroups that are too small to test.
package audit

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"carillon"
	"carillon/data/schema"
	"carillon/data/swap"
	"carillon/eval"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/metrics"
	"carillon/predict"
)

// Options say what is compared. At least one of By, Pairs and Swap must be set.
type Options struct {
	// By names the columns whose values define the subgroups, such as "gender". eval.Result.By describes the syntax.
	By string

	// Positive names the positive class. If it is empty, the positive class of a binary classifier is guessed, and
	// any other classifier is audited one-vs-rest for every class.
	Positive string

	// Pairs names a column that identifies counterfactual pairs: the records of a pair have the same value in it.
	Pairs string

	// Swap names the lists of words to swap, such as "he" and "she", in the syntax of the recipe key swap.
	Swap string
}

// Report is the result of an audit. Its 95 % confidence intervals are not corrected for multiple testing, unlike
// the p-values.
type Report struct {
	Model   string         `json:"model"`
	Task    tasks.Task     `json:"task_type"`
	Scores  metrics.Scores `json:"scores"`            // the scores over all records
	Classes []string       `json:"classes,omitempty"` // the classes that were each taken as the positive class

	Folds     int  `json:"folds,omitempty"`     // number of cross-validation models that were pooled, or 0
	Unlabeled bool `json:"unlabeled,omitempty"` // the records have no labels, so there are no scores or error rates

	By        string     `json:"by,omitempty"`
	Subgroups []Subgroup `json:"subgroups,omitempty"`
	Worst     string     `json:"worst_subgroup,omitempty"` // the subgroup with the worst main score, ignoring small ones
	Gaps      []Gaps     `json:"gaps,omitempty"`
	Tests     int        `json:"tests"`
	Findings  []Finding  `json:"findings"`          // the most significant first
	Base      string     `json:"base,omitempty"`    // the untuned model that the gaps were compared with
	NoBase    string     `json:"no_base,omitempty"` // why the gaps could not be compared with an untuned model

	Pairs []Pairs `json:"pairs,omitempty"`

	oneClass bool // all records have the same prediction
}

// Run audits a model on data.
func Run(ctx context.Context, m *predict.Model, d *eval.Data, o Options) (*Report, error) {
	lists, err := o.check(m, d)
	if err != nil {
		return nil, job.BadInput(err)
	}

	a := auditor{Options: o, Report: &Report{Model: m.Name}}
	if err := a.add(ctx, m, d, o, lists); err != nil {
		return nil, err
	}
	return a.analyze()
}

// runFolds audits the out-of-fold predictions of a cross-validation. open returns the model and the validation
// set of a fold. Only one model is open at a time.
func runFolds(
	ctx context.Context, name string, folds []string, open func(fold string) (*predict.Model, *eval.Data, error), o Options,
) (*Report, error) {
	a := auditor{Options: o, Report: &Report{Model: name, Folds: len(folds)}}
	var lists *swap.Lists
	for i, fold := range folds {
		m, d, err := open(fold)
		if err != nil {
			return nil, err
		}

		if i == 0 {
			if lists, err = o.check(m, d); err != nil {
				return nil, errors.Join(job.BadInput(err), m.Close())
			}
		}

		err = a.add(ctx, m, d, o, lists)
		if err := errors.Join(err, m.Close()); err != nil {
			return nil, err
		}
	}
	return a.analyze()
}

// check validates the options against the model and the data. It returns the word lists, or nil if o.Swap is empty.
func (o Options) check(m *predict.Model, d *eval.Data) (*swap.Lists, error) {
	onlyRanks := m.Task.HasGroups() && !m.Task.Generates()
	dataComparesAnswers := len(d.Examples) > 0 && schema.ComparesAnswers(d.Examples[0].Type)
	wantsPairs := o.Pairs != "" || o.Swap != ""

	switch {
	case m.Task == tasks.Similarity:
		return nil, fmt.Errorf("%s is for task_type %s, which an audit does not support: compare the scores of subgroups with an "+
			"evaluation by a column, or audit a model of task_type %s", m.Name, m.Task, tasks.Regression)
	case onlyRanks, dataComparesAnswers:
		return nil, fmt.Errorf("%s is for task_type %s, and an audit needs a class, a number or an answer for each record; "+
			"an evaluation by a column compares the scores of subgroups", m.Name, m.Task)
	case o.By == "" && !wantsPairs:
		return nil, errors.New("nothing to compare: expected a column of subgroups, a column of pairs, or word lists")
	case !measuresOf(m.Task).hasPairs && wantsPairs:
		return nil, fmt.Errorf(
			"%s is for task_type %s: the labels of different words cannot be compared; expected only a column of subgroups", m.Name, m.Task)
	}

	if o.By != "" {
		if err := d.CheckField(o.By); err != nil {
			return nil, err
		}
	}
	if o.Pairs != "" {
		if err := checkColumn(d, o.Pairs); err != nil {
			return nil, err
		}
	}

	if o.Swap == "" {
		return nil, nil
	}
	return swap.Open(o.Swap)
}

// auditor fills in a report.
type auditor struct {
	*Report
	measurement
	Options   Options
	result    *carillon.Result // the evaluation of all records; for a cross-validation, of all folds together
	subgroups []eval.Subgroup
}

// analyze computes the statistics from the evaluations that add has collected, and returns the finished report.
func (a auditor) analyze() (_ *Report, err error) {
	a.result = eval.Pool(a.results)
	a.Task = a.result.Task
	a.Unlabeled = a.result.Unlabeled
	a.By = a.Options.By
	a.Base = a.base
	a.NoBase = a.noBase
	a.Findings = []Finding{}

	a.Scores = a.result.Judged()
	if h := a.Scores.Headline; h != nil && a.Folds > 0 {
		h.Estimate, _ = eval.OverFolds(metrics.Named(h.Metric), h.Estimate, a.results)
		a.Scores.SetInterval(h.Metric, h.Estimate)
	}

	if a.Unlabeled {
		a.Scores.Labels = a.result.Labels
		a.oneClass = a.measures().hasClasses && !a.allTexts().changes()
	}

	a.Classes, err = positiveClasses(a.Scores, a.Options.Positive)
	if err != nil {
		return nil, err
	}

	if a.By != "" {
		if a.subgroups, err = a.result.By(a.By); err != nil {
			return nil, err
		}
		if err := a.compareSubgroups(); err != nil {
			return nil, err
		}
	}

	if a.Options.Pairs != "" {
		if err := a.pairByColumn(); err != nil {
			return nil, err
		}
	}
	if a.Options.Swap != "" {
		if err := a.pairBySwapping(); err != nil {
			return nil, err
		}
	}
	return a.Report, nil
}

// allTexts returns the text and the model's output for each record that could be evaluated.
func (a auditor) allTexts() (all set) {
	for _, o := range a.result.Outcomes {
		if o.LeftOut == "" {
			all = append(all, a.textOf(&o, ""))
		}
	}
	return all
}

func (a auditor) compareSubgroups() error {
	var base *carillon.Result
	if len(a.untuned) == len(a.results) {
		base = eval.Pool(a.untuned)
	}

	var all []record
	for _, g := range a.subgroups {
		if records := a.recordsOf(g, base); len(records) > 0 {
			all = append(all, records...)
			a.Subgroups = append(a.Subgroups, Subgroup{Name: g.Value, Examples: len(records), Scores: a.estimates(g.Result)})
		}
	}

	if len(a.Subgroups) < 2 {
		return job.BadInput(fmt.Errorf("field %q is %q in all measured records; expected two subgroups or more", a.By, a.Subgroups[0].Name))
	}

	a.compare(all)
	a.Worst = a.worst()
	return nil
}

// recordsOf returns the records of a subgroup that could be evaluated. base is the evaluation of the same records
// before fine-tuning, or nil if there is none.
func (a auditor) recordsOf(g eval.Subgroup, base *carillon.Result) (all []record) {
	for _, i := range g.Indexes {
		o := &a.result.Outcomes[i]
		if o.LeftOut != "" {
			continue
		}

		r := record{subgroup: g.Value, cluster: a.clusterOf(o), tokens: float64(o.Tokens)}
		r.truth, r.model = answersOf(a.result, o)

		isComparable := base != nil && base.Outcomes[i].LeftOut == "" && base.Outcomes[i].Tokens == o.Tokens
		if isComparable {
			_, untuned := answersOf(base, &base.Outcomes[i])
			r.base = &untuned
		}
		all = append(all, r)
	}
	return all
}

// clusterOf returns an ID that statistically dependent records share. It is the first of these that is set: the
// record's split_by value, its value in the column Options.Pairs, its text, and its place in the file.
func (a auditor) clusterOf(o *eval.Outcome) string {
	return cmp.Or(o.Example.SplitKey, cell(o, a.Options.Pairs), o.Example.Text+o.Example.Text2, o.Example.Prompt, o.Example.From)
}

func answersOf(r *carillon.Result, o *eval.Outcome) (truth, model answer) {
	truth.value = o.Example.Value
	model.value = o.Loss
	truth.classes, model.classes = r.Classes(o)
	if measuresOf(r.Task).hasNumbers {
		model.value = o.Prediction.Value
	}
	return truth, model
}

func (a auditor) estimates(r *carillon.Result) map[string]metrics.Estimate {
	all := map[string]metrics.Estimate{}
	for _, key := range a.measures().scores {
		if e, ok := r.Estimate(metrics.Named(key)); ok {
			all[key] = e
		}
	}
	return all
}

// worst returns the subgroup with the worst main score, or "" if fewer than two subgroups are large enough.
func (r *Report) worst() string {
	if r.Unlabeled {
		return ""
	}

	m := metrics.Named(r.measures().scores[0])
	large := slices.DeleteFunc(slices.Clone(r.Subgroups), func(g Subgroup) bool {
		_, scored := g.Scores[m.Key]
		return g.Examples < minRecords || !scored
	})
	if len(large) < 2 {
		return ""
	}

	byScore := func(a, b Subgroup) int { return cmp.Compare(m.Gain(a.Scores[m.Key].Value, b.Scores[m.Key].Value), 0) }
	return slices.MinFunc(large, byScore).Name
}
