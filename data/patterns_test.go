package data

import (
	"testing"

	"carillon/job"
)

func TestAPatternCannotSeeTheReasoningTags(t *testing.T) {
	graders := []job.Grader{{Type: "regex", Pattern: `<\/think>\s*\d+`}}

	if err := checkPatterns(graders, job.ReasoningTags{Open: "<think>", Close: "</think>"}); err == nil {
		t.Error("a pattern that can never match is accepted")
	}
	if err := checkPatterns(graders, job.ReasoningTags{}); err != nil {
		t.Errorf("for a model without reasoning: %v", err)
	}
}
