package data

import (
	"context"
	"errors"
	"strings"

	"carillon/job"
)

// Guess returns a recipe with the task of its data, and the form of its input. It looks only at paths, types
// and the first records, so Resolve may still find something else. Errors in what it reads are returned.
func Guess(ctx context.Context, spec job.Spec, encoderDecoder bool) (job.Spec, error) {
	var r Corpus
	for _, set := range recipeDatasets(spec) {
		examples, err := firstExamples(ctx, set.Dataset, spec)
		if err != nil {
			return spec, set.wrap(err)
		}
		r.examples = append(r.examples, examples...)
	}
	return r.resolveTask(spec, encoderDecoder)
}

// firstExamples returns at least one example of a data set. It may have nothing but its type.
func firstExamples(ctx context.Context, d job.Dataset, spec job.Spec) ([]Example, error) {
	switch {
	case d.Path == GoStd:
		return []Example{{Type: TypePromptCompletion, From: d.Path}}, nil
	case strings.HasPrefix(d.Path, "go:"):
		return []Example{{Type: TypeText, From: d.Path}}, nil // Load refuses other names than go:src
	}
	c := newCollector(d, spec)
	err := c.read(ctx, func() bool { return !c.detected })
	if err == nil && !c.detected {
		err = errors.New("no examples")
	}
	if len(c.examples) == 0 { // the first records were skipped
		return []Example{{Type: c.schema.typ, From: d.Path}}, err
	}
	return c.examples, err
}
