package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"carillon/metrics"
)

// Metric returns the score by which runs of the plan are compared: metric_for_best_model, or the task's default.
func (p *Plan) Metric() metrics.Metric {
	return metrics.Named(cmp.Or(p.Spec.MetricForBestModel, metrics.Usual(p.Spec.TaskType, p.Spec.Labels).Key))
}

// checkMetric returns an error if metric_for_best_model is not computed for the job's task and data.
func (p *Plan) checkMetric() error {
	s := p.Spec
	keys := slices.DeleteFunc(metrics.KeysFor(s.TaskType, s.Labels), func(key string) bool {
		return metrics.Named(key).OfAnswers && s.Input.AnswerLength == 0
	})

	if s.MetricForBestModel != "" && !slices.Contains(keys, s.MetricForBestModel) {
		return fmt.Errorf("metric_for_best_model: %s; for this data (task_type %s) expected one of %s",
			s.MetricForBestModel, s.TaskType, strings.Join(keys, ", "))
	}
	return nil
}
