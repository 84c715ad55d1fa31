package jinja

import (
	"errors"
	"fmt"
)

// The limits of a template and of one rendering.
const (
	maxSource = 1 << 20  // bytes of a template
	maxText   = 64 << 20 // bytes of a single text
	maxDepth  = 100      // nested macros, values, tags and brackets
	maxNested = 10_000   // depth of an expression's syntax tree; in a + b + c + ..., each operator adds a level
	maxError  = 1000     // characters of an error message, which may quote a long string
	maxWork   = 1 << 32  // units of work in one rendering; Gemma 4's template needs an eighth for 1,000 messages
)

// Below maxWork, the budget of a rendering grows with the values that it gets. With a fixed budget, a template could take seconds
// for each of a million short conversations.
const (
	baseSteps  = 1 << 16
	valueSteps = 1 << 12 // for each string, number, list or mapping; a template may compare each message with all others
	byteSteps  = 1 << 4  // for each byte of a string
)

// ErrLimit matches the error of a rendering that needs too much work, or creates too long a text.
var ErrLimit = errors.New("the template exceeds a limit")

// Each rendering has a budget of work, so that no template can hang. These are the prices of operations, in units of
// about a nanosecond. An operation is also charged for the size of the data that it touches. If only operations were
// counted, a loop that compares two long strings could stay within the budget and still take hours.
const (
	nodeWork   = 64  // an evaluated expression
	stepWork   = 256 // a tag, a loop iteration, or an item that is created
	readWork   = 8   // reading one byte of a string, or one item of a list
	createWork = 16  // creating one byte of text; the budget thus allows 256 MiB in total
)

// fail stores the first error, with the current line.
func (s *state) fail(format string, args ...any) {
	if s.err == nil {
		s.err = fmt.Errorf("line %d: %.*s", s.line, maxError, fmt.Errorf(format, args...))
	}
}

// exceed is fail for an error that matches ErrLimit.
func (s *state) exceed(format string, args ...any) {
	if s.err == nil {
		s.err = fmt.Errorf("line %d: %w: %s", s.line, ErrLimit, fmt.Sprintf(format, args...))
	}
}

// spend charges work to the rendering's budget before the work is done, and reports whether the rendering may continue.
func (s *state) spend(work int) bool {
	s.work += work
	if s.work > s.limit || work > s.limit {
		s.exceed("it takes too many steps, over %d for this input; does it have an endless loop?", s.limit/stepWork)
	}
	return s.err == nil
}

// countSteps charges for tags, loop iterations or created items, and reports whether the rendering may continue.
func (s *state) countSteps(steps int) bool { return s.spend(stepWork * steps) }

// remainingSteps returns how many more tags, loop iterations or created items the budget can pay for.
func (s *state) remainingSteps() int64 { return int64(max(0, s.limit-s.work) / stepWork) }

// countRead charges for reading values, and reports whether the rendering may continue. A string costs by its bytes,
// and a list or a mapping by its number of items. Nested values are not counted.
func (s *state) countRead(values ...any) bool {
	size := 0
	for _, v := range values {
		switch v := v.(type) {
		case string:
			size += len(v)
		case *list:
			size += len(v.items)
		case *dict:
			size += len(v.keys)
		}
	}

	return s.spend(readWork * size)
}

// countBytes charges for a text of n bytes that is about to be created, and reports whether the rendering may continue.
func (s *state) countBytes(n int) bool {
	if n > maxText {
		s.exceed("a text is longer than %d bytes", maxText)
	}
	return s.spend(createWork * n)
}

// limitText charges for a text that has already been created. It returns the text, or "" if a limit is exceeded.
func (s *state) limitText(text string) string {
	if s.countBytes(len(text)) {
		return text
	}
	return ""
}

// enter increases the nesting depth, and reports whether the rendering may continue. Pair each call with s.leave().
func (s *state) enter() bool {
	s.depth++
	if s.depth > maxDepth {
		s.fail("macros or values are nested more than %d deep", maxDepth)
	}
	return s.err == nil
}

func (s *state) leave() { s.depth-- }

// eval returns the value of an expression, or nil after an error.
func (s *state) eval(x expr, c *scope) (v any) {
	s.nested++
	if s.nested > maxNested {
		s.fail("an expression is nested more than %d deep; it may be a long chain of operators", maxNested)
	}

	if s.spend(nodeWork) {
		v = x.eval(s, c)
	}
	s.nested--
	return v
}
