package data

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"carillon/data/schema"
)

// CountTrained returns how many of the given examples are among the training or replayed examples, even in another format.
func (c *Corpus) CountTrained(examples []schema.Example) (n int) {
	times := map[contentHash]int{} // how often training has each hash of the examples
	for _, x := range examples {
		for _, h := range slices.Concat(formsOf(x), linesOf(x)) {
			times[h] = 0
		}
	}

	for x := range c.withReplayed {
		if x.Validation {
			continue
		}
		for _, h := range slices.Concat(formsOf(x), linesOf(x)) {
			if _, isAsked := times[h]; isAsked {
				times[h]++
			}
		}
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
	return n
}

// formsOf returns hashes of an example's input, of its record, and of its question and answer without a prompt format.
func formsOf(x schema.Example) []contentHash {
	forms := []contentHash{inputOf(x)}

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
