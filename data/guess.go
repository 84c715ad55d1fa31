package data

import (
	"context"
	"errors"
	"strings"

	"carillon/job"
)

// GuessTask returns the task of a recipe's data. It looks only at paths, types and the
// first records, so Resolve may still find something else. Errors in what it reads are
// returned.
func GuessTask(ctx context.Context, spec job.Spec, encoderDecoder bool) (string, error) {
	var r Corpus
	for _, set := range recipeDatasets(spec) {
		typ, err := guessType(ctx, set.Dataset, spec)
		if err != nil {
			return "", set.wrap(err)
		}
		r.examples = append(r.examples, Example{Type: typ, From: set.Path})
	}
	resolved, err := r.resolveTask(spec, encoderDecoder)
	return resolved.TaskType, err
}

// guessType returns the type of a data set's records.
func guessType(ctx context.Context, d job.Dataset, spec job.Spec) (string, error) {
	switch {
	case d.Path == GoStd:
		return TypePromptCompletion, nil
	case strings.HasPrefix(d.Path, "go:"):
		return TypeText, nil // Load refuses other names than go:src
	}
	c := newCollector(d, spec)
	err := c.read(ctx, func() bool { return !c.detected })
	if err == nil && !c.detected {
		err = errors.New("no examples")
	}
	return c.schema.typ, err
}

// Conversations reports whether a data set has conversations, and returns the system message that they share. It looks only
// at the first records.
func Conversations(ctx context.Context, d job.Dataset) (chats bool, system string, err error) {
	if strings.HasPrefix(d.Path, "go:") {
		return false, "", nil
	}
	c := newCollector(d, job.Spec{OnBadRow: "skip"})
	if err := c.read(ctx, func() bool { return !c.detected }); err != nil {
		return false, "", err
	}
	for i, x := range c.examples {
		if len(x.Messages) == 0 {
			return false, "", nil
		}
		own := ""
		if x.Messages[0].Role == "system" {
			own = x.Messages[0].Content
		}
		if i > 0 && own != system {
			return true, "", nil
		}
		system = own
	}
	return len(c.examples) > 0, system, nil
}
