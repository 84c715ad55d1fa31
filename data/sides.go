package data

import (
	"context"
	"encoding/binary"
	"slices"

	"carillon/data/schema"
	"carillon/job"
)

// This file keeps a fork's examples on the side of the validation split on which its parent had them. A file that has grown is split
// anew, and some of the parent's examples would otherwise change sides.

func (f contentHash) short() uint64 { return binary.LittleEndian.Uint64(f[:]) }

func hasHash(sorted []uint64, h contentHash) bool { return isIn(sorted, h.short()) }

func isIn(sorted []uint64, hash uint64) bool {
	_, ok := slices.BinarySearch(sorted, hash)
	return ok
}

func sortedSet(lists ...[]uint64) []uint64 {
	all := slices.Concat(lists...)
	slices.Sort(all)
	return slices.Compact(all)
}

// Sides returns the sides of the corpus's examples, together with the earlier ones of the job's ancestors.
func (c *Corpus) Sides(ctx context.Context, earlier job.Sides) (job.Sides, error) {
	examples, err := c.withTrainedReplay(ctx)
	if err != nil {
		return job.Sides{}, err
	}

	anchors, err := examples.anchors(ctx)
	if err != nil {
		return job.Sides{}, err
	}

	var contents, inputs, heldOut, heldOutInputs []uint64
	for _, e := range examples {
		if e.Validation {
			heldOut = append(heldOut, e.content().short())
			heldOutInputs = append(heldOutInputs, e.input().short())
			continue
		}
		contents = append(contents, e.content().short())
		inputs = append(inputs, e.input().short())
	}

	trained := sortedSet(contents, inputs, anchors.Trained)
	isTrained := func(h uint64) bool { return isIn(trained, h) }
	neverTrained := slices.DeleteFunc(slices.Concat(earlier.HeldOut, heldOutInputs, anchors.HeldOut), isTrained)

	return job.Sides{
		Trained: sortedSet(earlier.Trained, contents, withoutGeneric(inputs), anchors.Trained),
		HeldOut: sortedSet(neverTrained, heldOut),
	}, nil
}

// withoutGeneric returns the distinct inputs that are no generic prompts. It sorts its argument.
func withoutGeneric(inputs []uint64) (specific []uint64) {
	slices.Sort(inputs)

	first := 0
	for i, input := range inputs {
		if i+1 < len(inputs) && inputs[i+1] == input {
			continue
		}
		if !isGeneric(i+1-first, len(inputs)) {
			specific = append(specific, input)
		}
		first = i + 1
	}
	return specific
}

// TrainedBySides is Corpus.Trained for a job whose data is gone. isCertain is false if there are texts that the sides do not know, and
// no text has an anchor: the sides may then have been recorded without any.
func TrainedBySides(sides job.Sides, examples []schema.Example) (trained []bool, isCertain bool) {
	var hasUnknownText, hasAnchor bool
	for _, x := range examples {
		isTrained := hasHash(sides.Trained, contentOf(x)) || hasHash(sides.Trained, inputOf(x))

		if x.Type == schema.TypeText && !isTrained {
			hasTrained, isKnown := hasTrainedPassages(sides, x.Text)
			hasAnchor = hasAnchor || isKnown

			if !hasHash(sides.HeldOut, contentOf(x)) {
				isTrained = hasTrained
				hasUnknownText = true
			}
		}
		trained = append(trained, isTrained)
	}
	return trained, hasAnchor || !hasUnknownText
}

// SplitsAlike reports whether a fork draws a validation set, and asks for no other one than its parent's.
func SplitsAlike(parent, fork ReadSettings) bool {
	isDrawn := fork.ValSetSize > 0 || fork.NumFolds > 0
	hasSameSize := parent.ValSetSize == fork.ValSetSize && parent.NumFolds == fork.NumFolds && parent.Fold == fork.Fold
	return isDrawn && hasSameSize && parent.SplitBy == fork.SplitBy && parent.Seed == fork.Seed
}

// keepSides puts the examples on the sides on which the parent had them, and returns what changeSplit needs to do the same.
func (c *Corpus) keepSides(ctx context.Context, parent job.Sides, settings ReadSettings) (job.SplitChanges, error) {
	cuts, parent, err := c.examples.cutAsParent(ctx, parent)
	if err != nil {
		return job.SplitChanges{}, err
	}

	moved := c.onWrongSide(parent, settings)
	c.report.Split.Moved = c.examples.changeSides(moved)
	return encodeChanges(cuts, moved), nil
}

// onWrongSide returns the positions of the examples that must change sides. An example that the parent knows keeps its side, and a new
// one follows those that it is related to. The other new ones stay where the split has put them, unless val_set_size is a number
// that the parent's validation examples reach.
//
// It returns nil if that would leave a side empty. The job then warns of the examples that its parent has trained on.
func (c *Corpus) onWrongSide(parent job.Sides, settings ReadSettings) (positions []int) {
	isTrained := func(e entry) bool { return hasHash(parent.Trained, e.content()) || hasHash(parent.Trained, e.input()) }

	isUnchanged := map[contentHash]bool{} // by input
	for _, e := range c.examples {
		if hasHash(parent.HeldOut, e.content()) {
			isUnchanged[e.input()] = true
		}
	}

	// An example whose answer has been corrected is known by its input.
	isHeldOut := func(e entry) bool {
		isCorrected := hasHash(parent.HeldOut, e.input()) && !isUnchanged[e.input()] && !isTrained(e)
		return isCorrected || hasHash(parent.HeldOut, e.content())
	}

	hash := entry.content
	if settings.NumFolds > 0 {
		hash = entry.input
	}
	keys := splitKeys(c.examples, hash)

	inValidation := map[contentHash]bool{}
	keyIsHeldOut := map[string]bool{} // for the keys of known examples: whether none of them is trained on
	inherited := 0
	for i, e := range c.examples {
		if e.Validation {
			inValidation[e.content()] = true
		}

		if isHeldOut(e) {
			inherited++
			if _, isKnown := keyIsHeldOut[keys[i]]; !isKnown {
				keyIsHeldOut[keys[i]] = true
			}
		} else if isTrained(e) {
			keyIsHeldOut[keys[i]] = false
		}
	}

	isFull := settings.ValSetSize >= 1 && inherited >= int(settings.ValSetSize) && !c.report.Split.byDate
	heldOut := 0
	for i, e := range c.examples {
		holdOut, isRelated := keyIsHeldOut[keys[i]]
		switch {
		case isHeldOut(e):
			// split_by may put copies of an example on both sides. That is overlap, as it was for the parent.
			holdOut = e.Validation || !inValidation[e.content()]
		case !isRelated:
			holdOut = e.Validation && !isFull
		}

		if holdOut {
			heldOut++
		}
		if holdOut != e.Validation {
			positions = append(positions, i)
		}
	}

	if heldOut == 0 || heldOut == c.Len() {
		return nil
	}
	return positions
}
