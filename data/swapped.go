package data

import (
	"cmp"
	"errors"
	"fmt"

	"carillon/data/swap"
	"carillon/job"
)

// Swapped counts what the recipe's swap has done.
type Swapped struct {
	Copies     int // added to the training examples
	Originals  int // training examples with a listed word
	Without    int // the other training examples
	Validation int // copies that were dropped, because their input is held out
	Duplicates int // copies that dataset_exact_deduplication has dropped
}

// WithSwapLists returns the spec with the word lists in the place of their file. So they are a part of the job's
// identity and of its saved recipe, and the path is not.
func WithSwapLists(spec job.Spec) (job.Spec, error) {
	if spec.Swap == "" {
		return spec, nil
	}
	lists, err := swap.Open(spec.Swap)
	if err != nil {
		return spec, fmt.Errorf("swap: %w", err)
	}
	spec.Swap = lists.String()
	return spec, nil
}

// addSwapped appends the swapped copies of the training examples. It must follow the split.
func (c *Corpus) addSwapped(spec job.Spec) error {
	if spec.Swap == "" {
		return nil
	}
	lists, err := swap.Open(spec.Swap)
	if err = cmp.Or(err, swap.Check(c.examples[0])); err == nil {
		c.addCopies(c.copies(lists), spec.DatasetExactDeduplication)
	}
	if err == nil && c.report.Swapped.Originals == 0 {
		err = errors.New("no training example has a listed word; expected whole words of the texts")
	}
	if err != nil {
		return fmt.Errorf("swap: %w", err)
	}
	return nil
}

func (c *Corpus) copies(lists *swap.Lists) (all []swap.Copy) {
	for _, x := range c.examples {
		if x.Validation {
			continue
		}
		if copies := lists.Copies(x); copies == nil {
			c.report.Swapped.Without++
		} else {
			all, c.report.Swapped.Originals = append(all, copies...), c.report.Swapped.Originals+1
		}
	}
	return all
}

// addCopies leaves out the copies that would give away a validation example.
func (c *Corpus) addCopies(copies []swap.Copy, once bool) {
	validation, trained, count := c.validationInputs(), map[contentHash]bool{}, &c.report.Swapped
	for _, x := range c.examples {
		trained[contentOf(x)] = true
	}
	for _, x := range copies {
		switch {
		case validation[inputOf(x.Example)]:
			count.Validation++
		case once && trained[contentOf(x.Example)]:
			count.Duplicates++
		default:
			c.examples, count.Copies = append(c.examples, x.Example), count.Copies+1
			trained[contentOf(x.Example)] = true
		}
	}
}

// line is the report's line, or "".
func (s Swapped) line() string {
	if s.Originals == 0 {
		return ""
	}
	text := fmt.Sprintf("%s of %s added; %d without a listed word", plural(s.Copies, "swapped example"), plural(s.Originals, "training example"), s.Without)
	if s.Validation > 0 {
		text += fmt.Sprintf("; %d dropped, because their input is held out", s.Validation)
	}
	if s.Duplicates > 0 {
		text += fmt.Sprintf("; %d dropped as duplicates", s.Duplicates)
	}
	return text
}
