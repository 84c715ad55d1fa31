package data

import (
	"cmp"
	"fmt"
	"slices"

	"carillon/data/guess"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/job/tasks"
)

// Warnings returns what a user should know before training, one sentence each.
func (r Report) Warnings() []string {
	out := slices.Clone(r.ModelWarnings)
	warn := func(condition bool, format string, args ...any) {
		if condition {
			out = append(out, fmt.Sprintf(format, args...))
		}
	}

	if text := r.overfittingWarning(); text != "" {
		out = append(out, text)
	}
	for _, s := range r.Sources {
		out = append(out, s.Reading.Warnings...)

		media := s.mediaColumn()
		warn(media != "" && r.Task.Generates(), "%s: the column %q is not used, because Carillon trains only on text: "+
			"answers about its contents teach the model to hallucinate", s.Path, media)
	}

	date := r.dateColumn()
	warn(r.Split.AtRandom && date != "",
		"the records have dates, but the validation set is drawn at random; if the model is for later records, set split_by: %s", date)

	warn(r.TrainedValidation > 0, "the training set also contains %s, so the scores will be optimistic: "+
		"set remove_overlap: true", plural(r.TrainedValidation, "validation example"))

	out = append(out, r.Split.warnings()...)
	out = append(out, r.describeTask().warnings...)
	out = append(out, r.mixWarnings()...)

	// The following warnings appear if over 5 % of the data is affected, or if over 2 % is dropped for its length.
	incomplete, records := r.incomplete()
	warn(20*incomplete > records,
		"%s of the records are left out because a value is missing (if NA or the like is a class, name it in labels)",
		percent(incomplete, records))

	tooLong := r.Dropped + r.Truncated
	all := r.Examples + r.ValidationExamples + r.Dropped
	warn(20*tooLong > all || 50*r.Dropped > all, "%s of the examples are longer than %s, and are %s: %s%s",
		percent(tooLong, all), r.limits(), r.droppedOrTruncated(), r.lessTooLong(), r.howToKeepEnds())

	otherwiseRemoved := r.Removed() - r.Dropped
	warn(20*otherwiseRemoved > all+otherwiseRemoved,
		"%s of the records are left out for reasons other than their length: see the data report",
		percent(otherwiseRemoved, all+otherwiseRemoved))

	fill, known := r.Fill()
	warn(known && fill < 0.5,
		"more than half of the tokens in a lane are padding: leave out length_buckets and packed_lengths, or lower sequence_len")
	return out
}

// overfittingWarning warns of too few examples, of a missing validation set, or of both. It returns "" if neither applies.
// A recipe that sets val_set_size: 0 on purpose is warned only if it has far too few examples.
func (r Report) overfittingWarning() string {
	const unnoticed = "there is no validation set, so you will not notice overfitting: set val_set_size or test_datasets"

	enough := job.MethodNamed(r.Method).Examples
	few := fmt.Sprintf("only %s; method %s should have %d or more", plural(r.Examples, "example"), r.Method, enough)

	switch {
	case r.TrainsOnAll && r.Examples >= enough/2:
		return ""
	case r.Examples < enough && r.Validation == 0:
		return few + ", and " + unnoticed
	case r.Examples < enough:
		return fmt.Sprintf("%s: watch the validation %s", few, r.Task.LossName())
	case r.Validation == 0:
		return unnoticed
	}
	return ""
}

// mediaColumns are the columns in which TRL, Axolotl and LLaMA-Factory expect the other inputs of a multimodal model.
var mediaColumns = []string{"image", "images", "video", "videos", "audio", "audios"}

// mediaColumn returns the name of the first unused column of images, videos or sounds, or "".
func (s Source) mediaColumn() string {
	for _, c := range s.Reading.Columns {
		if c.Role == guess.NotUsed && slices.Contains(mediaColumns, c.Name) {
			return c.Name
		}
	}
	return ""
}

// dateColumn returns the name of the first column of dates that split_by could use, or "".
func (r Report) dateColumn() string {
	for _, s := range r.Sources {
		if i := slices.IndexFunc(s.Reading.Columns, (*guess.Column).DatesEveryRecord); i >= 0 && !s.Replay {
			return s.Reading.Columns[i].Name
		}
	}
	return ""
}

// extremes returns the smallest and the largest class among those that have training examples.
func (r Report) extremes() (few, many LabelCount) {
	present := slices.DeleteFunc(slices.Clone(r.Labels), func(l LabelCount) bool { return l.Train == 0 })
	if len(present) == 0 {
		return few, many
	}

	bySize := func(a, b LabelCount) int { return cmp.Compare(a.Train, b.Train) }
	return slices.MinFunc(present, bySize), slices.MaxFunc(present, bySize)
}

func (r Report) droppedOrTruncated() string {
	switch {
	case r.Truncated == 0:
		return "dropped"
	case r.Dropped == 0:
		return "truncated"
	}
	return "dropped or truncated"
}

func (r Report) lessTooLong() string {
	if r.SequenceLen == r.ContextLength {
		return "that is the base model's limit, so shorten or split them, or use another model"
	}

	// A decoder's example ends with its answer, which truncation would remove.
	if r.Truncates || r.Task == tasks.CausalLM || !recipe.Accepts(r.Task, "excess_length_strategy") {
		return "raise it, or shorten them" + r.whyNotTruncated()
	}
	return "raise it, or set excess_length_strategy"
}

// howToKeepEnds returns a suffix for a warning that suggests truncation_side: middle, or "" if that would not help.
func (r Report) howToKeepEnds() string {
	if !r.CanSetSide || r.Truncated <= r.LongTargets {
		return ""
	}
	return "; truncation_side: middle keeps the head and the tail of each text"
}

// whyNotTruncated explains why examples are dropped although the recipe truncates, or returns "".
func (r Report) whyNotTruncated() string {
	if !r.Truncates || r.Dropped == 0 {
		return ""
	}
	return " (truncation removes the end, so an example whose prompt leaves no room for the answer is dropped)"
}
