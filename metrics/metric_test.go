package metrics

import (
	"slices"
	"testing"

	"carillon/job/tasks"
)

func TestTasksNameKnownMetrics(t *testing.T) {
	for _, task := range tasks.All() {
		for _, key := range task.Metrics() {
			if !slices.ContainsFunc(all, func(m Metric) bool { return m.Key == key }) {
				t.Errorf("%s has the metric %s, which is not known", task, key)
			}
		}
	}
}
