package job

import "carillon/job/tasks"

// IsFitted reports whether a method fits a linear model for a task to convergence in one process. Such a job has no
// steps, nodes or checkpoints. It is false until the task is known.
func IsFitted(method string, task tasks.Task) bool {
	return MethodNamed(method).Fitted && task.HasHead()
}

// ExportsFullModel reports whether a method's result for a task is a full model, not an adapter or a fitted classifier.
func ExportsFullModel(method string, task tasks.Task) bool {
	return MethodNamed(method).fullModel && !IsFitted(method, task)
}
