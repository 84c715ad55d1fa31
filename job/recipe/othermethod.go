package recipe

import "carillon/job"

// ChangesForMethod returns the changes that make a job's recipe train another method. They unset what suits only its own.
func ChangesForMethod(s job.Spec, method string) []string {
	changes := []string{"method=" + method}
	unset := func(isSet bool, change ...string) {
		if isSet {
			changes = append(changes, change...)
		}
	}

	isFitted := job.IsFitted(method, s.TaskType)
	keepsPooling := job.MethodNamed(method).KeepsArchitecture() && !s.IsFitted()

	unset(s.InitFrom != "", "init_from=", "init_sha256=")
	unset(s.SaveDtype != "" && s.SaveDtype != "float32", "save_dtype=float32")
	unset(s.Pooling != "" && !keepsPooling, "pooling=null")
	unset(isFitted && s.LabelSmoothingFactor > 0, "label_smoothing_factor=null")
	unset(isFitted && s.Balance == "sampling", "balance=weights")
	return changes
}
