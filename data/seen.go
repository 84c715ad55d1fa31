package data

import (
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"

	"carillon/data/schema"
)

// CountTrained returns how many of the given examples are among the training or replayed examples, even in another format.
func (c *Corpus) CountTrained(ctx context.Context, examples []schema.Example) (n int, _ error) {
	asked := map[contentHash]bool{}
	for _, x := range examples {
		for _, h := range slices.Concat(formsOf(x), linesOf(x)) {
			asked[h] = true
		}
	}

	times, err := c.withReplayed().countInTraining(ctx, asked)
	if err != nil {
		return 0, err
	}

	// Different texts share some lines, such as a copyright notice, or the start of a prompt.
	const maxRepeats = 2
	isBoilerplate := func(h contentHash) bool { return times[h] > maxRepeats }
	isTrained := func(h contentHash) bool { return times[h] > 0 }

	// A plain text may have been cut into chunks at other places for training, so it also counts if enough of its lines were
	// trained on. The share is a judgment: it is above that of a quoted sentence, and below that of a chunk that is shifted by half.
	const maxTrainedShare = 0.25

	for _, x := range examples {
		lines := slices.DeleteFunc(linesOf(x), isBoilerplate)
		trainedLines := len(lines) - len(slices.DeleteFunc(lines, isTrained))
		if slices.ContainsFunc(formsOf(x), isTrained) || float64(trainedLines) > maxTrainedShare*float64(len(lines)) {
			n++
		}
	}
	return n, nil
}

// countInTraining counts how often the training examples have each of some forms and lines.
func (s exampleSet) countInTraining(ctx context.Context, asked map[contentHash]bool) (map[contentHash]int, error) {
	const what = "looking for examples that are trained on"

	findAsked := func(i int) ([]contentHash, error) {
		if s[i].Validation {
			return nil, nil
		}

		x, err := s[i].load()
		if err != nil {
			return nil, err
		}

		hashes := slices.Concat([]contentHash{s[i].input()}, otherFormsOf(x), linesOf(x))
		return slices.DeleteFunc(hashes, func(h contentHash) bool { return !asked[h] }), nil
	}

	sorted := slices.SortedFunc(maps.Keys(asked), contentHash.compare)
	return cached(s, what, sorted, func() (map[contentHash]int, error) {
		times := map[contentHash]int{}
		err := inParallel(ctx, len(s), findAsked, func(i int, found []contentHash) error {
			s.showProgress(what, i)
			for _, h := range found {
				times[h]++
			}
			return nil
		})
		return times, err
	})
}

// formsOf returns hashes of an example's input, of its record, and of its question and answer without a prompt format.
func formsOf(x schema.Example) []contentHash { return append(otherFormsOf(x), inputOf(x)) }

func otherFormsOf(x schema.Example) (forms []contentHash) {
	if x.Record.Fields != nil {
		h := sha256.New()
		fmt.Fprint(h, x.Record.Fields) // A map is printed in the order of its keys.
		forms = append(forms, contentHash(h.Sum(nil)))
	}

	// The last turn of a longer conversation, such as "Thanks", does not identify it.
	if _, earlier, answer, ok := x.Question(); ok && len(earlier.Messages) <= 2 {
		forms = append(forms, inputOf(schema.Example{Prompt: x.Given(), Text2: answer}))
	}
	return forms
}

// linesOf returns hashes of the long lines of a plain text, whose chunks may begin elsewhere in another file.
func linesOf(x schema.Example) (lines []contentHash) {
	const minBytes = 40

	if x.Type != schema.TypeText {
		return nil
	}
	for line := range strings.Lines(x.Text) {
		if len(line) >= minBytes {
			lines = append(lines, inputOf(schema.Example{Text: line}))
		}
	}
	return lines
}
