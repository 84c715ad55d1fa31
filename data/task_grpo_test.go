package data

import (
	"strings"
	"testing"

	"carillon/job"
)

func TestAPatternCannotSeeTheReasoningTags(t *testing.T) {
	graders := []job.Grader{{Type: "regex", Pattern: `<\/think>\s*\d+`}}

	err := checkPatterns(graders, job.ReasoningTags{Open: "<think>", Close: "</think>"})
	if err == nil || !strings.Contains(err.Error(), "a pattern sees only the answer after </think>") {
		t.Errorf("a pattern that can never match: err = %v", err)
	}
	if err := checkPatterns(graders, job.ReasoningTags{}); err != nil {
		t.Errorf("for a model without reasoning: %v", err)
	}
}
