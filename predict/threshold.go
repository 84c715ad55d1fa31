package predict

import (
	"cmp"

	"carillon/export"
	"carillon/export/inspect"
	"carillon/internal/strictmath"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/model/feature"
)

// Threshold returns the probability above which a multi-label model predicts a label, or a binary classifier
// predicts its second class. It is 0 for other models.
func (m *Model) Threshold() float64 {
	if !m.Task.HasThreshold(m.Labels) {
		return 0
	}
	return cmp.Or(m.CustomThreshold, m.StoredThreshold, job.DefaultThreshold)
}

// WithThreshold returns a copy of the model with a different decision threshold. The model's files do not change.
func (m *Model) WithThreshold(threshold float64) (*Model, error) {
	if err := m.CheckOpen(); err != nil {
		return nil, err
	}
	if err := job.CheckThreshold(m.Task, threshold, m.Labels); err != nil {
		return nil, job.BadInput(err)
	}

	other := *m
	other.CustomThreshold = threshold
	return &other, nil
}

// StoreThreshold is like WriteThreshold, for an open model.
func (m *Model) StoreThreshold(threshold float64) error {
	if err := WriteThreshold(m.Dir, threshold); err != nil {
		return err
	}

	m.StoredThreshold = threshold
	return nil
}

// WriteThreshold writes a threshold into the configuration of the model in dir, which Carillon has trained.
func WriteThreshold(dir string, threshold float64) error {
	if inspect.KindOf(dir) == inspect.Classifier {
		return feature.WriteThreshold(dir, threshold)
	}
	return export.WriteThreshold(dir, threshold)
}

// decider applies a decision threshold. The predictors of binary and multi-label classifiers implement it.
type decider interface {
	// decide sets the class or the labels of a decoded prediction. cutoff is the logit of the threshold.
	decide(p *Prediction, labels []string, cutoff float64)
}

// Decide sets the class or the labels of a prediction by comparing its outputs with a threshold.
// task.HasThreshold(labels) must be true.
func Decide(task tasks.Task, p *Prediction, labels []string, threshold float64) {
	predictorOf(task).(decider).decide(p, labels, Cutoff(threshold))
}

// Cutoff returns the output above which a threshold says yes.
func Cutoff(threshold float64) float64 { return strictmath.Log(threshold / (1 - threshold)) }
