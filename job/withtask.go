package job

import "carillon/job/tasks"

// WithTask returns the objective of a task with groups, with the task's defaults for the keys that are unset.
func (s Objective) WithTask(task tasks.Task) Objective {
	s.TaskType = task
	s.setGroupDefaults()

	return s
}
