package data

import (
	"errors"
	"fmt"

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
func (s *Swapped) add(examples *exampleSet, keys job.Data) error {
	if keys.Swap == "" {
		return nil
	}

	lists, err := swap.Open(keys.Swap)
	if err != nil {
		return fmt.Errorf("swap: %w", err)
	}
	if err := swap.Check((*examples)[0]); err != nil {
		return fmt.Errorf("swap: %w", err)
	}

	copies := s.makeCopies(*examples, lists)
	s.addCopies(examples, copies, keys.DatasetExactDeduplication)
	if s.Originals == 0 {
		return errors.New("swap: no training example has a listed word; expected whole words of the texts")
	}
	return nil
}

// makeCopies returns the swapped copies of the training examples, and updates s.Originals and s.Without.
func (s *Swapped) makeCopies(examples exampleSet, lists *swap.Lists) (all []swap.Copy) {
	for _, x := range examples {
		if x.Validation {
			continue
		}
		if copies := lists.Copies(x); copies == nil {
			s.Without++
		} else {
			s.Originals++
			all = append(all, copies...)
		}
	}
	return all
}

// addCopies appends the copies to examples. It skips a copy whose input is in the validation set. If dedupe is set, it also
// skips duplicates.
func (s *Swapped) addCopies(examples *exampleSet, copies []swap.Copy, dedupe bool) {
	validation := examples.validationInputs()
	trained := map[contentHash]bool{}
	for _, x := range *examples {
		trained[contentOf(x)] = true
	}

	for _, x := range copies {
		switch {
		case validation[inputOf(x.Example)]:
			s.Validation++
		case dedupe && trained[contentOf(x.Example)]:
			s.Duplicates++
		default:
			s.Copies++
			*examples = append(*examples, x.Example)
			trained[contentOf(x.Example)] = true
		}
	}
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
