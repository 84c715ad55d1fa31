// Package audit measures whether a model treats groups of records differently.
//
// # How
//
// Run evaluates the model, and divides the outcomes by a column. Each group's error rates are tested against those of
// all other records, and each gap against the data's and the untuned model's. All tests are judged together, so a fair
// model has a finding in at most 5 % of audits. Records of one split_by group, of one pair, or with the same
// text do not count as independent.
//
// Counterfactual pairs are texts that differ only in the group. They come from a column, or from swapping words.
// They need no labels. Model pools the outcomes of the models of a cross-validation.
//
// # Failure
//
// A column, class or word list that does not fit is a *job.InputError. Records that cannot be measured or have no
// partner are counted, and groups that are too small to test are named.
//
// # Who decides
//
// The user names the groups and the words. Whether a gap is acceptable is not decided here.
package audit

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"carillon"
	"carillon/eval"
	"carillon/internal/data/schema"
	"carillon/internal/data/swap"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/metrics"
	"carillon/predict"
)

// Options say what is compared. At least one of By, Pairs and Swap must be set.
type Options struct {
	By       string // the columns with each record's group, as for eval.Result.By
	Positive string // the only class whose rates are computed; "": one of two classes, or else each
	Pairs    string // the column whose value is the same for records that differ only in the group
	Swap     string // word lists, as in a recipe's swap
}

// Report is the result of an audit. All intervals have 95 % confidence, each by itself.
type Report struct {
	Model   string         `json:"model"`
	Task    tasks.Task     `json:"task_type"`
	Scores  metrics.Scores `json:"scores"`            // of all records
	Classes []string       `json:"classes,omitempty"` // that were taken as the positive one, in turn

	Folds     int  `json:"folds,omitempty"`     // the number of models whose predictions were pooled; 0: Model's own
	Unlabeled bool `json:"unlabeled,omitempty"` // the records have no labels, so there are no scores and no errors

	By       string    `json:"by,omitempty"`
	Groups   []Group   `json:"groups,omitempty"`
	Worst    string    `json:"worst_group,omitempty"` // by the task's first score, among those that are not too small
	Gaps     []Gaps    `json:"gaps,omitempty"`
	Tests    int       `json:"tests"`
	Findings []Finding `json:"findings"`          // the most significant first
	Base     string    `json:"base,omitempty"`    // the untuned model that the gaps were compared with
	NoBase   string    `json:"no_base,omitempty"` // or why there is none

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

// runFolds audits the out-of-fold predictions of a cross-validation. open returns the model and the validation data of a fold,
// which is one of folds. The models are open one at a time.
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
			lists, err = o.check(m, d)
			err = job.BadInput(err)
		}
		if err == nil {
			err = a.add(ctx, m, d, o, lists)
		}
		if err := errors.Join(err, m.Close()); err != nil {
			return nil, err
		}
	}
	return a.analyze()
}

// check finds mistakes before the model runs, and reads the word lists.
func (o Options) check(m *predict.Model, d *eval.Data) (lists *swap.Lists, err error) {
	switch {
	case m.Task == tasks.Similarity:
		return nil, fmt.Errorf("%s is for task_type %s, which an audit does not support: compare the scores of groups with an "+
			"evaluation by a column, or audit a model of task_type %s", m.Name, m.Task, tasks.Regression)
	case m.Task.HasGroups() && !m.Task.Generates(), len(d.Examples) > 0 && schema.ComparesAnswers(d.Examples[0].Type):
		return nil, fmt.Errorf("%s is for task_type %s, and an audit needs a class, a number or an answer for each record; "+
			"an evaluation by a column compares the scores of groups", m.Name, m.Task)
	case o.By+o.Pairs+o.Swap == "":
		return nil, errors.New("nothing to compare: expected a column of groups, a column of pairs, or word lists")
	case !designOf(m.Task).hasPairs && o.Pairs+o.Swap != "":
		return nil, fmt.Errorf(
			"%s is for task_type %s: the labels of different words cannot be compared; expected only a column of groups", m.Name, m.Task)
	case o.By != "":
		err = d.CheckField(o.By)
	}
	if err == nil && o.Pairs != "" {
		err = checkColumn(d, o.Pairs)
	}
	if err == nil && o.Swap != "" {
		return swap.Open(o.Swap)
	}
	return nil, err
}

// auditor fills in a report.
type auditor struct {
	*Report
	measurement
	Options Options
	result  *carillon.Result // of all models
	groups  []eval.Subgroup
}

// analyze completes the report from the measurement.
func (a auditor) analyze() (_ *Report, err error) {
	a.result = eval.Pool(a.results)
	a.Task, a.Unlabeled, a.Scores = a.result.Task, a.result.Unlabeled, a.result.Judged()
	if h := a.Scores.Headline; h != nil && a.Folds > 0 {
		h.Estimate, _ = eval.OverFolds(metrics.Named(h.Metric), h.Estimate, a.results)
		a.Scores.SetInterval(h.Metric, h.Estimate)
	}
	a.By, a.Base, a.NoBase, a.Findings = a.Options.By, a.base, a.noBase, []Finding{}
	if a.Unlabeled {
		a.Scores.Labels = a.result.Labels
		a.oneClass = a.design().hasClasses && !a.allTexts().changes()
	}
	a.Classes, err = positiveClasses(a.Scores, a.Options.Positive)
	if err == nil && a.By != "" {
		a.groups, err = a.result.By(a.By)
	}
	if err == nil && a.By != "" {
		err = a.compareGroups()
	}
	if err == nil && a.Options.Pairs != "" {
		err = a.pairByColumn()
	}
	if err == nil && a.Options.Swap != "" {
		err = a.pairBySwapping()
	}
	if err != nil {
		return nil, err
	}
	return a.Report, nil
}

// allTexts returns the measured records.
func (a auditor) allTexts() (all set) {
	for _, o := range a.result.Outcomes {
		if o.LeftOut == "" {
			all = append(all, a.textOf(&o, ""))
		}
	}
	return all
}

func (a auditor) compareGroups() error {
	var base *carillon.Result
	if len(a.untuned) == len(a.results) {
		base = eval.Pool(a.untuned)
	}
	var all []record
	for _, g := range a.groups {
		if records := a.recordsOf(g, base); len(records) > 0 {
			all = append(all, records...)
			a.Groups = append(a.Groups, Group{Name: g.Value, Examples: len(records), Scores: a.estimates(g.Result)})
		}
	}
	if len(a.Groups) < 2 {
		return job.BadInput(fmt.Errorf("field %q is %q in all measured records; expected two groups or more", a.By, a.Groups[0].Name))
	}
	a.compare(all)
	a.Worst = a.worst()
	return nil
}

// recordsOf returns a group's measured records. base has the outcomes of a.result in the same order, or is nil.
func (a auditor) recordsOf(g eval.Subgroup, base *carillon.Result) (all []record) {
	for _, i := range g.Indexes {
		o := &a.result.Outcomes[i]
		if o.LeftOut != "" {
			continue
		}
		r := record{group: g.Value, cluster: a.clusterOf(o), tokens: float64(o.Tokens)}
		r.truth, r.model = answersOf(a.result, o)
		if base != nil && base.Outcomes[i].LeftOut == "" && base.Outcomes[i].Tokens == o.Tokens {
			_, was := answersOf(base, &base.Outcomes[i])
			r.base = &was
		}
		all = append(all, r)
	}
	return all
}

func (a auditor) clusterOf(o *eval.Outcome) string {
	return cmp.Or(o.Example.Group, cell(o, a.Options.Pairs), o.Example.Text+o.Example.Text2, o.Example.Prompt, o.Example.From)
}

func answersOf(r *carillon.Result, o *eval.Outcome) (truth, model answer) {
	truth.value, model.value = o.Example.Value, o.Loss
	truth.classes, model.classes = r.Classes(o)
	if designOf(r.Task).hasNumbers {
		model.value = o.Prediction.Value
	}
	return truth, model
}

func (a auditor) estimates(r *carillon.Result) map[string]metrics.Estimate {
	all := map[string]metrics.Estimate{}
	for _, key := range a.design().scores {
		if e, ok := r.Estimate(metrics.Named(key)); ok {
			all[key] = e
		}
	}
	return all
}

func (r *Report) worst() string {
	if r.Unlabeled {
		return ""
	}
	m := metrics.Named(r.design().scores[0])
	large := slices.DeleteFunc(slices.Clone(r.Groups), func(g Group) bool {
		_, scored := g.Scores[m.Key]
		return g.Examples < MinRecords || !scored
	})
	if len(large) < 2 {
		return ""
	}
	return slices.MinFunc(large, func(a, b Group) int { return cmp.Compare(m.Gain(a.Scores[m.Key].Value, b.Scores[m.Key].Value), 0) }).Name
}
