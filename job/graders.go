package job

import (
	"cmp"
	"slices"
)

// Grader scores an answer that the model has sampled.
type Grader struct {
	// Type is the kind of grader. These score 1 or 0: exact (the answer equals the reference, ignoring surrounding
	// whitespace), contains (it contains the reference), last_number (both have the same last number), regex (it matches
	// the pattern), json (it is a JSON object or array) and ended (it ends within max_completion_length). f1 and rouge
	// (ROUGE-L) score from 0 to 1. program runs a script, which scores from -1000 to 1000.
	Type string `json:"type,omitempty"`
	// Field is the column with the reference answer, or with a list of them.
	Field string `json:"field,omitempty"`
	// Pattern is a regular expression (RE2). With a type other than regex, it selects the part of the answer that is graded:
	// the last match, or that match's first capture group. An answer without a match scores 0.
	Pattern string `json:"pattern,omitempty"`
	// IgnoreCase ignores case in the pattern and the reference.
	IgnoreCase bool `json:"ignore_case,omitempty"`
	// Weight multiplies the score.
	Weight *float64 `json:"weight,omitempty"`
	// Name names the score in metrics.jsonl.
	Name string `json:"name,omitempty"`
	// Program is a script that begins with #!, given as a path or inline. The script's text is stored with the job.
	Program string `json:"program,omitempty"`
}

// ProgramGrader is the type of a grader that runs a user's script.
const ProgramGrader = "program"

// GraderTypes are the values of Grader.Type.
var GraderTypes = []string{"exact", "contains", "last_number", "regex", "json", "ended", "f1", "rouge", ProgramGrader}

// MaxGraders is the maximum number of graders. Each grader's mean score is a metric of every step, and a step
// has a fixed number of slots for metrics.
const MaxGraders = 4

// Label returns the grader's name, which defaults to its type.
func (g Grader) Label() string { return cmp.Or(g.Name, g.Type) }

// Factor returns the grader's weight, which defaults to 1.
func (g Grader) Factor() float64 {
	if g.Weight == nil {
		return 1
	}
	return *g.Weight
}

// RunsPrograms reports whether a grader runs a user's script on the nodes.
func (s Objective) RunsPrograms() bool {
	return slices.ContainsFunc(s.Graders, func(g Grader) bool { return g.Type == ProgramGrader })
}
