package eval

import (
	"maps"
	"slices"

	"carillon/job/tasks"
	"carillon/metrics"
	"carillon/predict"
)

// Table returns all records with their predictions. A record that was left out has the reason instead.
func (r *Result) Table() (t predict.Table) {
	for _, o := range r.Outcomes {
		t.Add(o.Example.Record, outcomeFields(r, o))
	}
	return t
}

// outcomeFields returns the fields that an outcome adds to its record.
func outcomeFields(r *Result, o Outcome) (all []predict.Field) {
	if o.LeftOut != "" {
		return []predict.Field{{Name: "left_out", Value: o.LeftOut}, {Name: "left_out_at", Value: o.Example.From}}
	}
	if o.means != nil {
		return o.meanFields(r.Task)
	}

	if r.hasPrediction(&o) {
		all = predictionFields(r, o)
	}
	if r.Task.HasClasses() {
		// Users cannot simply compare the label and prediction columns, because the record may give its class as a
		// number, or in a different spelling.
		all = append(all, predict.Field{Name: "correct", Value: r.isRight(&o)})
	}
	if !r.Task.HasHead() {
		all = append(all, predict.Field{Name: "loss", Value: predict.Rounded(o.Loss / float64(o.Tokens))})
	}
	return all
}

// predictionFields returns the fields of an outcome's prediction, or the metrics of its query if it ranks documents.
func predictionFields(r *Result, o Outcome) []predict.Field {
	if len(o.ranking) == 0 {
		return predict.Fields(r.Task, o.Prediction, r.Labels)
	}

	all := metricFields(o.ranking)
	if o.Prediction.TextTruncated {
		all = append(all, predict.Field{Name: "text_cut", Value: true})
	}
	return all
}

// meanFields returns the fields of an outcome of GRPO or a preference task: its answer, if any, and its metrics.
func (o Outcome) meanFields(task tasks.Task) (all []predict.Field) {
	if o.Answered {
		all = predict.Fields(task, o.Prediction, nil)
	}
	return append(all, metricFields(o.means)...)
}

// metricFields returns a field for each metric, sorted by name.
func metricFields(values metrics.Values) (all []predict.Field) {
	for _, key := range slices.Sorted(maps.Keys(values)) {
		all = append(all, predict.Field{Name: key, Value: predict.Rounded(values[key])})
	}
	return all
}
