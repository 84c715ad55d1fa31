package data

import (
	"fmt"

	"carillon/job"
	"carillon/job/recipe"
)

// CheckDropped returns an error if a default length limit drops more than a tenth of the examples. Training on only the short
// ones must be the user's choice. maxLen is the largest sequence_len that the base model allows.
func (r Report) CheckDropped(written recipe.Recipe, maxLen int) error {
	if written.SetsLength() {
		return nil
	}

	droppedByDefault := r.Dropped
	if written.Has("max_target_length") {
		droppedByDefault -= r.LongTargets
	}

	all := r.Examples + r.ValidationExamples + r.Dropped
	if 10*droppedByDefault <= all {
		return nil
	}

	current := max(r.SequenceLen, r.MaxTargetLength)
	toKeep := fmt.Sprintf("set sequence_len: %d", min(job.PaddedLength(r.LongestLeftOut), maxLen))

	if r.LongestLeftOut > maxLen {
		shorten := fmt.Sprintf("shorten or split those above the base model's %d tokens", maxLen)
		if maxLen > current {
			toKeep += ", and " + shorten
		} else {
			toKeep = shorten
		}
	}

	return fmt.Errorf("%s of the examples (%d of %d) are too long for the default length, and would be dropped; "+
		"the longest has %d tokens, in %s. To keep them, %s; to train without them, set sequence_len: %d",
		percent(r.Dropped, all), r.Dropped, all, r.LongestLeftOut, r.LongestLeftOutFrom, toKeep, current)
}

// DescribeLength describes the effect of a different sequence_len, such as "sequence_len: 256, which drops 3.0 % of the
// records". The report keeps only a histogram of lengths rounded up by job.PaddedLength, so length must be such a value.
func (r Report) DescribeLength(length int) string {
	tooLong := r.recordLengths.Above(length)
	if tooLong == 0 {
		return fmt.Sprintf("sequence_len: %d, which drops no record", length)
	}

	verb := "drops"
	switch {
	case r.Truncates:
		verb = "truncates"
	case r.splits:
		verb = "splits"
	}
	return fmt.Sprintf("sequence_len: %d, which %s %s of the records", length, verb, percent(tooLong, r.recordLengths.Total()))
}
