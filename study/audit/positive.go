package audit

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"carillon/job"
	"carillon/metrics"
)

// positiveClasses returns the classes whose rates are computed. Of two, one is enough: the other has the same mirrored.
func positiveClasses(s metrics.Scores, named string) ([]string, error) {
	switch {
	case !designOf(s.Task).hasClasses && named != "":
		return nil, job.BadInput(fmt.Errorf("positive class %q: the model is for task_type %s; expected none", named, s.Task))
	case !designOf(s.Task).hasClasses:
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

// positiveOfTwo returns the class that is not named like a negative, or else the rarer one.
func positiveOfTwo(s metrics.Scores) string {
	var first, second metrics.Score
	if s.Confusion != nil { // the records have labels
		first, _ = s.Class(0)
		second, _ = s.Class(1)
	}
	isNegative := func(i int) bool { return negativeName.MatchString(strings.ToLower(s.Labels[i])) }
	if isNegative(1) && !isNegative(0) || isNegative(0) == isNegative(1) && first.Support < second.Support {
		return s.Labels[0]
	}
	return s.Labels[1]
}
