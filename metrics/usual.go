package metrics

// Usual returns the metric by which models of a task_type are usually compared. labels are the model's.
func Usual(task string, labels []string) Metric {
	switch {
	case task == "token_cls" && MarkEntities(labels):
		return Named(EntityF1)
	case task == "seq_cls" || task == "token_cls":
		return Named(Accuracy)
	case task == "multi_label":
		return Named(MicroF1)
	case task == "regression":
		return Named(MSE)
	}
	return Named(Loss)
}
