package eval

import (
	"fmt"
	"maps"
	"slices"

	"carillon/metrics"
	"carillon/predict"
)

// spell returns the model's class name for a record's label, which may differ from it in case. A label that the model
// does not know is returned unchanged, and is recorded in o.unknown. Such a label always counts as a wrong
// prediction. It is excluded from the loss, which would be infinite.
func (o *Outcome) spell(label string, labels []string) string {
	if class := predict.ClassOf(label, labels); class >= 0 {
		return labels[class]
	}

	if !slices.Contains(o.unknown, label) {
		o.unknown = append(o.unknown, label)
	}
	return label
}

// countUnknown counts the measured records with a label that the model lacks.
func countUnknown(r *Result) (u metrics.Unknown) {
	labels := map[string]bool{}
	for _, o := range r.measured() {
		if len(o.unknown) > 0 {
			u.Records++
		}
		for _, label := range o.unknown {
			labels[label] = true
		}
	}

	u.Labels = slices.Sorted(maps.Keys(labels))
	return u
}

// allLabels returns the model's labels, and then the unknown ones.
func (r *Result) allLabels() []string { return slices.Concat(r.Labels, countUnknown(r).Labels) }

// checkAnyKnown returns an error if no record has a class that the model knows. The data is then probably meant for
// a different model.
func checkAnyKnown(r *Result) error {
	measured := r.measured()
	isScorable := func(o *Outcome) bool { return o.Tokens > 0 || o.unknown == nil } // Unknown labels add no Tokens.
	if slices.ContainsFunc(measured, isScorable) {
		return nil
	}

	return fmt.Errorf("no record has a class of the model; the first, %s, has %q; expected one of %s",
		measured[0].Example.From, measured[0].unknown[0], metrics.QuoteSome(r.Labels))
}
