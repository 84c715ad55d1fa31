package job

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
)

// Grader scores an answer that the model has sampled.
type Grader struct {
	// Type says when the score is 1, and not 0. exact: the answer is the reference, apart from white space around it. contains: it
	// contains the reference. last_number: both end with the same number. regex: it matches the pattern. json: a JSON object or array.
	// ended: the model has ended it within max_completion_length. f1 and rouge (ROUGE-L) give a score from 0 to 1, and program any number.
	Type string `json:"type,omitempty" yaml:"type"`
	// Field is the column with the reference, or with a list of references. Default: answer.
	Field string `json:"field,omitempty" yaml:"field"`
	// Pattern is a regular expression (RE2). With a type other than regex, it selects the part of the answer that is graded: its
	// first group, or else its match. An answer without a match scores 0.
	Pattern string `json:"pattern,omitempty" yaml:"pattern"`
	// IgnoreCase ignores case in the pattern and the reference. Default: false.
	IgnoreCase bool `json:"ignore_case,omitempty" yaml:"ignore_case"`
	// Weight multiplies the score. Default: 1.
	Weight *float64 `json:"weight,omitempty" yaml:"weight"`
	// Name names the score in metrics.jsonl. Default: the type.
	Name string `json:"name,omitempty" yaml:"name"`
	// Program is the file of a script that begins with #!, or its text. The text is part of the job.
	Program string `json:"program,omitempty" yaml:"program"`
}

// ProgramGrader is the type of a grader that runs a user's script.
const ProgramGrader = "program"

// GraderTypes are the values of Grader.Type.
var GraderTypes = []string{"exact", "contains", "last_number", "regex", "json", "ended", "f1", "rouge", ProgramGrader}

// MaxGraders is how many graders have a counter in a step.
const MaxGraders = 4

// Label returns the grader's name.
func (g Grader) Label() string { return cmp.Or(g.Name, g.Type) }

// Factor returns the grader's weight.
func (g Grader) Factor() float64 { return *cmp.Or(g.Weight, new(1.0)) }

// RunsPrograms reports whether the job runs code of its user on each node.
func (s Objective) RunsPrograms() bool {
	return slices.ContainsFunc(s.Graders, func(g Grader) bool { return g.Type == ProgramGrader })
}

func (s Spec) checkGraders() *keyError {
	if len(s.Graders) > MaxGraders {
		return &keyError{"graders", fmt.Sprintf("there are %d; expected at most %d", len(s.Graders), MaxGraders)}
	}
	for i, g := range s.Graders {
		key := fmt.Sprintf("graders[%d].", i)
		if err := cmp.Or(oneOf(key+"type", g.Type, GraderTypes...),
			bound{key + "weight", g.Factor(), -1e3, 1e3, false, false}.check()); err != nil {
			return err
		}
		switch _, err := regexp.Compile(g.Pattern); {
		case err != nil:
			return &keyError{key + "pattern", err.Error()}
		case g.Type == "regex" && g.Pattern == "":
			return &keyError{key + "pattern", "missing; expected a regular expression"}
		case g.Field != "" && slices.Contains([]string{"regex", "json", "ended", ProgramGrader}, g.Type):
			return &keyError{key + "field", fmt.Sprintf("%s; type %s reads no reference, so remove the key", g.Field, g.Type)}
		case (g.Type == ProgramGrader) != (g.Program != ""):
			return &keyError{key + "program", "expected a script with type program, and only with that"}
		case slices.ContainsFunc(s.Graders[:i], func(other Grader) bool { return other.Label() == g.Label() }):
			return &keyError{key + "name", fmt.Sprintf("an earlier grader is named %s, too; expected a name of its own", g.Label())}
		}
	}
	return nil
}
