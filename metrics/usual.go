package metrics

import (
	"slices"

	"carillon/job/tasks"
)

// KeysFor returns the keys of the metrics that a model with a task and these labels can have, the usual one first.
func KeysFor(task tasks.Task, labels []string) []string {
	hasNoEntities := slices.Contains(task.Metrics(), EntityF1) && !MarkEntities(labels)
	return slices.DeleteFunc(task.Metrics(), func(key string) bool {
		isOfEntities := key == EntityF1 || key == Precision || key == Recall
		needsTwoClasses := key == ROCAUC || key == AvgPrecision && !task.HasLabelLists()
		return needsTwoClasses && len(labels) != 2 || isOfEntities && hasNoEntities
	})
}

// Usual returns the metric by which models with a task and these labels are usually compared. It is the loss if the task
// is not known.
func Usual(task tasks.Task, labels []string) Metric {
	return Named(append(KeysFor(task, labels), Loss)[0])
}
