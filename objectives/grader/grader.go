// Package grader computes the rewards of sampled answers for reinforcement learning, with the graders of a recipe.
// Most graders compare an answer with a reference, which is the correct answer in the prompt's dataset record.
//
// A score is a pure function of the answer and its record, so that a repeated step gives the same bits. A grader
// that fails returns an error, never a score of 0. The caller decides whether a user's program may run.
package grader

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"carillon/internal/errcode"
	"carillon/job"
	"carillon/metrics"
)

// ErrFailed is in the chain of all errors of Grade.
var ErrFailed = errcode.New(errcode.GraderFailed, "a grader has failed")

// ErrNotAllowed is returned for a grader that is a program, unless Set.AllowPrograms is set.
var ErrNotAllowed = errors.New("a grader is a program, and the operator of this machine has not allowed grader programs")

// Answer is a sampled answer to be graded. A grader program gets it as a line of JSON.
type Answer struct {
	Completion string          `json:"completion"`          // the text without special tokens
	Reasoning  string          `json:"reasoning,omitempty"` // what the model wrote before Completion; only a program reads it
	Ended      bool            `json:"ended"`               // whether a stop token ended the answer
	Record     json.RawMessage `json:"record"`              // an object with the columns of the answer's prompt
}

// Grade is an answer's reward: the weighted sum of the scores.
type Grade struct {
	Reward float64
	Scores []float64 // one score for each grader
}

// Set holds the graders of a valid recipe. It is safe for concurrent use.
type Set struct {
	Graders       []job.Grader
	AllowPrograms bool
}

var (
	// comparisons are the built-in graders that compare an answer with a reference.
	comparisons = map[string]func(answer, reference string) float64{
		"exact":       func(a, r string) float64 { return score(strings.TrimSpace(a) == strings.TrimSpace(r)) },
		"contains":    func(a, r string) float64 { return score(strings.Contains(a, r)) },
		"last_number": func(a, r string) float64 { return score(sameLastNumber(a, r)) },
		"f1":          func(a, r string) float64 { return metrics.OfPair(a, r)[metrics.TokenF1] },
		"rouge":       func(a, r string) float64 { return metrics.OfPair(a, r)[metrics.RougeL] },
	}

	// checks are the built-in graders that need no reference.
	checks = map[string]func(Answer) bool{
		// Every grader scores 0 if its pattern does not match (Set.scores), so regex has nothing more to check.
		"regex": func(Answer) bool { return true },
		"ended": func(a Answer) bool { return a.Ended },
		"json": func(a Answer) bool {
			return json.Valid([]byte(a.Completion)) && strings.IndexAny(strings.TrimSpace(a.Completion), "{[") == 0
		},
	}
)

// Field returns the dataset column that holds a grader's reference answers, or "" if the grader needs none.
func Field(g job.Grader) string {
	if comparisons[g.Type] == nil {
		return ""
	}
	return cmp.Or(g.Field, "answer")
}

// Grade grades answers. While a grader program runs, yield is called every second, and an error from it kills
// the program. yield may be nil.
func (s Set) Grade(answers []Answer, yield func() error) ([]Grade, error) {
	grades := make([]Grade, len(answers))
	for _, g := range s.Graders {
		scores, err := s.scores(g, answers, yield)
		if err != nil {
			return nil, fmt.Errorf("%w: %s: %w", ErrFailed, g.Label(), err)
		}
		for i, x := range scores {
			grades[i].Scores = append(grades[i].Scores, x)
			grades[i].Reward += float64(g.Factor() * x)
		}
	}
	return grades, nil
}

// scores returns one grader's score for each answer. An answer that does not match the grader's pattern gets 0.
func (s Set) scores(g job.Grader, answers []Answer, yield func() error) (scores []float64, err error) {
	if g.Type == job.ProgramGrader && !s.AllowPrograms {
		return nil, ErrNotAllowed
	}

	pattern, err := patternOf(g)
	if err != nil {
		return nil, err
	}

	parts := slices.Clone(answers)
	matched := make([]bool, len(answers))
	for i, a := range answers {
		parts[i].Completion, matched[i] = gradedPart(pattern, visibleText(g, a.Completion))
	}

	if g.Type == job.ProgramGrader {
		scores, err = runTwice(g.Program, parts, yield)
	} else {
		scores, err = builtIn(g, parts)
	}
	if err != nil {
		return nil, err
	}

	for i := range scores {
		if !matched[i] {
			scores[i] = 0
		}
	}
	return scores, nil
}

// visibleText removes leading reasoning, such as <think>...</think>, from an answer or a reference. An answer still
// contains its reasoning here if the chat template does not know the tags. Grader programs get the text unchanged,
// and so do graders whose pattern looks for the tags.
func visibleText(g job.Grader, text string) string {
	if g.Type == job.ProgramGrader || g.ReasoningTags().Open != "" {
		return text
	}
	return job.WithoutReasoning(text)
}

// patternOf returns a grader's pattern, or else one that matches a whole answer.
func patternOf(g job.Grader) (*regexp.Regexp, error) {
	if g.Pattern == "" {
		return regexp.Compile("(?s).*")
	}
	if g.IgnoreCase {
		return regexp.Compile("(?i)" + g.Pattern)
	}
	return regexp.Compile(g.Pattern)
}

// gradedPart returns the pattern's last non-empty match in an answer. The last match counts because a model may
// correct itself. If the pattern has capture groups, only the text of the first is returned. If the pattern does
// not match, gradedPart returns the whole answer and false.
func gradedPart(pattern *regexp.Regexp, answer string) (part string, matched bool) {
	matches := pattern.FindAllStringSubmatch(answer, -1)
	if matches == nil {
		return answer, false
	}

	for _, match := range slices.Backward(matches) {
		if match[0] == "" {
			continue
		}
		if len(match) > 1 {
			return match[1], true
		}
		return match[0], true
	}
	return "", true
}

// compare returns the score of the graded part of an answer for one reference.
func compare(g job.Grader, part, reference string) float64 {
	if g.IgnoreCase {
		part = strings.ToLower(part)
		reference = strings.ToLower(reference)
	}
	return comparisons[g.Type](part, reference)
}

// builtIn scores each answer with a built-in grader. If a record has several references, the highest score counts.
func builtIn(g job.Grader, answers []Answer) ([]float64, error) {
	scores := make([]float64, len(answers))
	for i, a := range answers {
		if check := checks[g.Type]; check != nil {
			scores[i] = score(check(a))
		}
		references, err := References(g, a.Record)
		if err != nil {
			return nil, err
		}
		for _, reference := range references {
			scores[i] = max(scores[i], compare(g, a.Completion, reference))
		}
	}
	return scores, nil
}

// References returns the reference answers in a dataset record. It returns nil if the grader needs no reference,
// and an error if a reference is missing or does not suit the grader.
func References(g job.Grader, record json.RawMessage) (references []string, err error) {
	if Field(g) == "" {
		return nil, nil
	}

	var columns map[string]json.RawMessage
	if err := json.Unmarshal(record, &columns); err != nil {
		return nil, err
	}

	for _, value := range valuesOf(columns[Field(g)]) {
		text := visibleText(g, textOf(value))
		if text == "" {
			return nil, fmt.Errorf("field %q is %.60s; expected a reference for %s", Field(g), cmp.Or(string(value), "missing"), g.Type)
		}
		if g.Type == "last_number" && !endsInNumber(text) {
			return nil, fmt.Errorf("field %q is %.60s; expected a reference for %s, which ends in a number or a fraction: "+
				"for other answers use exact, with a pattern", Field(g), value, g.Type)
		}
		references = append(references, text)

		// A column of floats stores the integer 43 as 43.0, so accept both spellings.
		if whole, ok := strings.CutSuffix(string(value), ".0"); ok {
			references = append(references, whole)
		}
	}
	return references, nil
}

// valuesOf returns the elements of a column that holds a list. Anything else, even an empty list, is a single value.
func valuesOf(column json.RawMessage) []json.RawMessage {
	var list []json.RawMessage
	isList := json.Unmarshal(column, &list) == nil
	if isList && len(list) > 0 {
		return list
	}
	return []json.RawMessage{column}
}

// textOf returns the text of a JSON string, and "" for null and an empty list. Any other value, such as a number, is
// used as written.
func textOf(value json.RawMessage) string {
	if string(value) == "[]" {
		return ""
	}

	var text string
	if err := json.Unmarshal(value, &text); err != nil {
		return string(value)
	}
	return text
}

func score(right bool) float64 {
	if right {
		return 1
	}
	return 0
}
