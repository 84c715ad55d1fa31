package data

import (
	"context"
	"iter"
	"math"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"carillon/data/schema"
	"carillon/job"
)

// This file finds a parent's texts in those of its fork. If a text gains or loses a few lines, all later chunks begin elsewhere, and
// none equals one of the parent's. So a job records anchors: the hashes of the bytes at some line starts. A fork looks for them at
// every line start, and cuts its chunks where the parent's side changes.

// anchorSize is the number of bytes that an anchor covers. The recorded ones do not overlap. It is large enough for most to be unique,
// and bounds what changes sides if the first lines of a passage are edited.
const anchorSize = 512

// possibleAnchors yields the offset and the hash of each anchor that a text could have.
func possibleAnchors(text string) iter.Seq2[int, uint64] {
	return func(yield func(int, uint64) bool) {
		offset := 0
		for line := range strings.Lines(text) {
			if offset+anchorSize > len(text) || !yield(offset, xxh3.HashString(text[offset:][:anchorSize])) {
				return
			}
			offset += len(line)
		}
	}
}

func isText(e entry) bool { return e.Type == schema.TypeText }

// anchors returns the anchors that are recorded for the set's texts. Those of boilerplate are not.
func (s exampleSet) anchors(ctx context.Context) (job.Sides, error) {
	originals := s.where(func(e entry) bool { return isText(e) && e.swapped == 0 })

	return scan(ctx, originals, "recording the split", nil, func(texts iter.Seq[schema.Example]) (sides job.Sides) {
		counts := map[uint64]int{}
		for x := range texts {
			side := &sides.Trained
			if x.Validation {
				side = &sides.HeldOut
			}

			next := 0
			for offset, hash := range possibleAnchors(x.Text) {
				if offset >= next {
					*side = append(*side, hash)
					counts[hash]++
					next = offset + anchorSize
				}
			}
		}

		isBoilerplate := func(hash uint64) bool { return counts[hash] > maxHolders }
		sides.Trained = slices.DeleteFunc(sides.Trained, isBoilerplate)
		sides.HeldOut = slices.DeleteFunc(sides.HeldOut, isBoilerplate)
		return sides
	})
}

// A place is a byte of an example's text.
type place struct{ example, offset int }

// A passage is a part of an example's text that the parent had on one side. It ends with the example, or where the next one begins.
type passage struct {
	place
	isHeldOut bool
}

// findAnchors returns a passage for each of the parent's anchors, by example. An anchor that occurs twice says nothing about its place.
func (s exampleSet) findAnchors(ctx context.Context, parent job.Sides) (map[int][]passage, error) {
	var hashes []uint64
	var found []passage
	counts := map[uint64]int{}

	for i, e := range s {
		if !isText(e) {
			continue
		}

		s.showProgress("looking for the parent's texts", i)
		text, err := s.textWithLastAnchor(ctx, i)
		if err != nil {
			return nil, err
		}

		for offset, hash := range possibleAnchors(text) {
			if isTrained := isIn(parent.Trained, hash); isTrained || isIn(parent.HeldOut, hash) {
				found = append(found, passage{example: i, offset: offset, isHeldOut: !isTrained})
				hashes = append(hashes, hash)
				counts[hash]++
			}
		}
	}

	byExample := map[int][]passage{}
	for k, p := range found {
		if counts[hashes[k]] == 1 {
			byExample[p.example] = append(byExample[p.example], p)
		}
	}
	return byExample, nil
}

// textWithLastAnchor returns an example's text, and as much of its continuation as an anchor in its last line can cover.
func (s exampleSet) textWithLastAnchor(ctx context.Context, i int) (string, error) {
	end := i + 1
	if s[i].Continued && end < len(s) {
		end++
	}

	chunks, err := s[i:end].load(ctx)
	if err != nil {
		return "", err
	}

	text := chunks[0].Text
	for _, next := range chunks[1:] {
		text += next.Text[:min(len(next.Text), anchorSize-1)]
	}
	return text, nil
}

// findPassages returns the passages of the texts that the parent knows only in part, in their order. The first of an example begins
// with it, and each further one is on the other side. Only the chunks of a plain text have several.
func (s exampleSet) findPassages(ctx context.Context, parent job.Sides) (all []passage, _ error) {
	anchors, err := s.findAnchors(ctx, parent)
	if err != nil {
		return nil, err
	}

	isWhole := func(e entry) bool {
		return hasHash(parent.Trained, e.content()) || hasHash(parent.HeldOut, e.content())
	}

	for i, e := range s {
		if isWhole(e) {
			continue
		}

		// A chunk begins in the passage with which the previous one ends. If that is the parent's and this one has nothing of it, the
		// parent has left this one out.
		passages := slices.Clone(anchors[i])
		isContinuation := i > 0 && s[i-1].Continued
		beginsAtAnchor := passages != nil && passages[0].offset == 0
		isLeftOut := isContinuation && passages == nil && isWhole(s[i-1])
		if before := anchors[i-1]; isContinuation && before != nil && !beginsAtAnchor && !isLeftOut {
			passages = slices.Insert(passages, 0, before[len(before)-1])
		}
		if passages == nil {
			continue
		}

		passages[0].place = place{example: i}
		if !isContinuation && !e.Continued {
			passages = passages[:1]
		}
		all = append(all, slices.CompactFunc(passages, func(a, b passage) bool { return a.isHeldOut == b.isHeldOut })...)
	}
	return all, nil
}

// cutAsParent cuts the examples that have passages of both sides. It returns the cuts, and the parent's sides with all passages.
func (s *exampleSet) cutAsParent(ctx context.Context, parent job.Sides) (cuts []place, _ job.Sides, _ error) {
	passages, err := s.findPassages(ctx, parent)
	if err != nil || passages == nil {
		return nil, parent, err
	}

	positions := make([]int, len(passages)) // after the cuts
	for k, p := range passages {
		if p.offset > 0 {
			cuts = append(cuts, p.place)
		}
		positions[k] = p.example + len(cuts)
	}
	if err := s.cut(ctx, cuts); err != nil {
		return nil, parent, err
	}

	var known job.Sides
	for k, p := range passages {
		hash := (*s)[positions[k]].content().short()
		if p.isHeldOut {
			known.HeldOut = append(known.HeldOut, hash)
		} else {
			known.Trained = append(known.Trained, hash)
		}
	}
	return cuts, job.Sides{Trained: sortedSet(parent.Trained, known.Trained), HeldOut: sortedSet(parent.HeldOut, known.HeldOut)}, nil
}

// textPart is the range of bytes of its record's text that an example has. It ends with that text if to is larger.
type textPart struct{ from, to int }

func (p textPart) of(text string) string { return text[min(p.from, len(text)):min(p.to, len(text))] }

// cut divides examples at some ascending places. A place that does not exist does no harm: the data has changed, which its hash shows.
func (s *exampleSet) cut(ctx context.Context, cuts []place) error {
	if len(cuts) == 0 {
		return nil
	}

	parts := make(exampleSet, 0, len(*s)+len(cuts))
	for i, rest := range *s {
		for from := 0; len(cuts) > 0 && cuts[0].example == i; cuts = cuts[1:] {
			to := max(from, cuts[0].offset)

			first := rest
			first.part = &textPart{from: from, to: to}
			first.Continued = true
			parts = append(parts, first)

			rest.part = &textPart{from: to, to: math.MaxInt}
			from = to
		}
		parts = append(parts, rest)
	}

	*s = parts
	return s.addHashes(ctx)
}

// hasTrainedPassages reports whether more than maxTrainedShare of a text follows anchors of trained texts, and whether it has any
// anchor of either side.
func hasTrainedPassages(sides job.Sides, text string) (isTrained, isKnown bool) {
	trained := 0
	for _, hash := range possibleAnchors(text) {
		if isIn(sides.Trained, hash) {
			trained += anchorSize
		}
		isKnown = isKnown || trained > 0 || isIn(sides.HeldOut, hash)
	}
	return float64(trained) > maxTrainedShare*float64(len(text)), isKnown
}
