package data

import (
	"context"
	"errors"
	"fmt"
	"iter"

	"carillon/data/schema"
	"carillon/data/swap"
	"carillon/job"
)

// Swapped counts the effect of the recipe key swap, a counterfactual data augmentation. It adds copies of training examples
// in which listed words are exchanged, such as "he" and "she".
type Swapped struct {
	Copies     int // copies that were added to the training set
	Originals  int // training examples with a listed word
	Without    int // training examples without a listed word
	Validation int // copies that were dropped, because their input is in the validation set
	Duplicates int // copies that dataset_exact_deduplication has dropped
}

// add appends the swapped copies of the training examples. It must be called after the validation split.
func (s *Swapped) add(ctx context.Context, examples *exampleSet, keys job.Data) error {
	if keys.Swap == "" {
		return nil
	}

	lists, err := swap.Open(keys.Swap)
	if err != nil {
		return fmt.Errorf("swap: %w", err)
	}
	first, err := (*examples)[0].load()
	if err != nil {
		return err
	}
	if err := swap.Check(first); err != nil {
		return fmt.Errorf("swap: %w", err)
	}

	copies, err := s.makeCopies(ctx, *examples, lists)
	if err != nil {
		return err
	}
	if s.Originals == 0 {
		return errors.New("swap: no training example has a listed word; expected whole words of the texts")
	}
	return s.addCopies(ctx, examples, copies, keys.DatasetExactDeduplication)
}

// makeCopies returns the swapped copies of the training examples, and updates s.Originals and s.Without.
func (s *Swapped) makeCopies(ctx context.Context, examples exampleSet, lists *swap.Lists) (copies exampleSet, _ error) {
	for _, o := range examples.origins() {
		o.swaps = lists
	}

	counts, err := scan(ctx, examples, "swapping words", nil, func(all iter.Seq[schema.Example]) (counts []int) {
		for x := range all {
			counts = append(counts, len(lists.Copies(x)))
		}
		return counts
	})
	if err != nil {
		return nil, err
	}

	for i, e := range examples {
		if e.Validation {
			continue
		}
		if counts[i] == 0 {
			s.Without++
			continue
		}

		s.Originals++
		e.Continued = false
		for k := range int32(counts[i]) {
			e.swapped = k + 1
			copies = append(copies, e)
		}
	}
	return copies, copies.addHashes(ctx)
}

// addCopies appends the copies to examples. It skips a copy that leaks a validation example. If dedupe is set, it also
// skips duplicates.
func (s *Swapped) addCopies(ctx context.Context, examples *exampleSet, copies exampleSet, dedupe bool) error {
	validation, err := examples.where(isValidation).load(ctx)
	if err != nil {
		return err
	}
	found, err := copies.overlapWith(ctx, validation)
	if err != nil {
		return err
	}

	copies.dropAt(found.Leaks)
	s.Validation = len(found.Leaks)

	trained := map[contentHash]bool{}
	for _, e := range *examples {
		trained[e.content()] = true
	}

	for _, e := range copies {
		if dedupe && trained[e.content()] {
			s.Duplicates++
			continue
		}

		s.Copies++
		*examples = append(*examples, e)
		trained[e.content()] = true
	}
	return nil
}

// line returns the report's line about the copies, or "" if no example has a listed word.
func (s Swapped) line() string {
	if s.Originals == 0 {
		return ""
	}

	text := fmt.Sprintf("%s of %s added; %d without a listed word",
		plural(s.Copies, "swapped example"), plural(s.Originals, "training example"), s.Without)
	if s.Validation > 0 {
		text += fmt.Sprintf("; %d dropped, because their input is in the validation set", s.Validation)
	}
	if s.Duplicates > 0 {
		text += fmt.Sprintf("; %d dropped as duplicates", s.Duplicates)
	}
	return text
}
