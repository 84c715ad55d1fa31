package grader

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"

	"carillon/job"
)

// Record holds the columns that the graders read for one prompt.
type Record struct {
	From    string          // the record's file and line
	Columns json.RawMessage // a JSON object, like Answer.Record
}

// maxCompared limits the number of distinct references that are compared with each other.
const maxCompared = 300

// SelfTest checks that a grader suits the dataset, by grading the reference answers as if the model had written
// them. It returns a warning if a reference does not get the full score, and one if a wrong answer would get it.
// It does not run grader programs. An error means that Grade would fail on these records too.
func SelfTest(g job.Grader, records []Record) (warnings []string, err error) {
	pattern, err := patternOf(g)
	if err != nil {
		return nil, err
	}

	var (
		total, failed int
		firstFailure  string

		// These references serve as wrong answers for each other. Only the first reference of each record is used,
		// because two references of the same record are both correct.
		distinct []string
	)
	for _, record := range records {
		references, err := References(g, record.Columns)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", record.From, err)
		}

		for i, reference := range references {
			total++
			if i == 0 && len(distinct) < maxCompared && !slices.Contains(distinct, reference) {
				distinct = append(distinct, reference)
			}

			// If the pattern does not match, grade the whole reference. It need not have the format required of answers.
			part, _ := gradedPart(pattern, reference)
			if got := compare(g, part, reference); got < 1 {
				failed++
				firstFailure = cmp.Or(firstFailure, fmt.Sprintf("%s: %.40q gets %.2g", record.From, reference, got))
			}
		}
	}

	if failed > 0 {
		warnings = append(warnings, fmt.Sprintf("grader %s does not give the full score to %d of %d references as their own answers (%s): "+
			"change its type or its pattern, or the field %q", g.Label(), failed, total, firstFailure, Field(g)))
	}
	if g.Type == "contains" {
		if wrong := wrongAnswer(g, distinct, len(records)); wrong != "" {
			warnings = append(warnings, fmt.Sprintf("grader %s accepts %s: use last_number, or exact with a pattern", g.Label(), wrong))
		}
	}
	return warnings, nil
}

// wrongAnswer describes a wrong answer that a "contains" grader would accept, such as "142" for the reference "42".
// It returns "" if it finds none. The references must be distinct, and records is the size of their dataset.
func wrongAnswer(g job.Grader, references []string, records int) string {
	for _, long := range references {
		for _, short := range references {
			if len(long) > len(short) && compare(g, long, short) == 1 {
				return fmt.Sprintf("the answer %.40q for the reference %.40q", long, short)
			}
		}
	}

	// If a few references recur like class labels, an answer that lists them all is always accepted.
	const maxLabels = 20
	n := len(references)
	areLabels := n > 1 && n <= min(maxLabels, records/2)
	if areLabels && g.Pattern == "" {
		return fmt.Sprintf("a list of all %d references as the answer to every prompt", n)
	}
	return ""
}
