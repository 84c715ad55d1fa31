package audit

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"carillon/job"
	"carillon/metrics"
)

// positiveClasses returns the classes for which error rates are computed. named is the user's choice, or "". A binary
// classifier needs only one class, because its false positives are the other class's false negatives.
func positiveClasses(s metrics.Scores, named string) ([]string, error) {
	switch {
	case !measuresOf(s.Task).hasClasses && named != "":
		return nil, job.BadInput(fmt.Errorf("positive class %q: the model is for task_type %s; expected none", named, s.Task))
	case !measuresOf(s.Task).hasClasses:
		return nil, nil
	case named != "" && !slices.Contains(s.Labels, named):
		return nil, job.BadInput(fmt.Errorf("positive class %q: expected one of %q", named, s.Labels))
	case named != "":
		return []string{named}, nil
	case !s.Task.HasLabelLists() && len(s.Labels) == 2:
		return []string{positiveOfTwo(s)}, nil
	}
	return s.Labels, nil
}

var negativeName = regexp.MustCompile(`^(0|-1|label_0|false|neg|negative|none|(no|non|not)([-_ ].*)?)$`)

// positiveOfTwo guesses the positive class of a binary classifier. If exactly one class has a name such as "no" or
// "not_spam", the other class is positive. Otherwise the rarer class is.
func positiveOfTwo(s metrics.Scores) string {
	firstIsNegative := negativeName.MatchString(strings.ToLower(s.Labels[0]))
	secondIsNegative := negativeName.MatchString(strings.ToLower(s.Labels[1]))
	switch {
	case secondIsNegative && !firstIsNegative:
		return s.Labels[0]
	case firstIsNegative && !secondIsNegative:
		return s.Labels[1]
	case len(s.ByLabel()) == 0:
		// The records have no labels, so the rarer class is unknown.
		return s.Labels[1]
	}

	if tallies := s.ByLabel(); tallies[0].Support < tallies[1].Support {
		return s.Labels[0]
	}
	return s.Labels[1]
}
