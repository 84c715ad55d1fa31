package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"carillon/job"
	"carillon/metrics"
)

// Metric returns the score by which runs of the plan are compared: metric_for_best_model, or the task's default.
func (p *Plan) Metric() metrics.Metric {
	return metrics.Named(cmp.Or(p.Spec.MetricForBestModel, metrics.Usual(p.Spec.TaskType, p.Spec.Labels).Key))
}

// chooseMetric checks metric_for_best_model. With a rare class its default is macro F1, because a model that never
// finds that class loses little accuracy.
func (p *Plan) chooseMetric() error {
	s := &p.Spec
	if rare, ok := p.Report().RareClass(); ok && s.MetricForBestModel == "" {
		s.MetricForBestModel = metrics.MacroF1
		reason := fmt.Sprintf("the class %q is rare", rare)
		p.chosen = append(p.chosen, job.Choice{Key: "metric_for_best_model", Value: metrics.MacroF1, Reason: reason})
	}
	return p.checkMetric()
}

// checkMetric refuses a metric that the job cannot have. It accepts transformers' prefix eval_.
func (p *Plan) checkMetric() error {
	s := &p.Spec
	s.MetricForBestModel = strings.TrimPrefix(s.MetricForBestModel, "eval_")
	keys := slices.DeleteFunc(metrics.KeysFor(s.TaskType, s.Labels), func(key string) bool {
		return metrics.Named(key).OfAnswers && s.Input.AnswerLength == 0
	})
	if s.MetricForBestModel != "" && !slices.Contains(keys, s.MetricForBestModel) {
		return fmt.Errorf("metric_for_best_model: %s; for this data (task_type %s) expected one of %s",
			s.MetricForBestModel, s.TaskType, strings.Join(keys, ", "))
	}
	return nil
}
