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
	maxNested = 10_000   // nested evaluations: a chain of operators nests as deep as it is long
	maxError  = 1000     // characters of an error message, which may quote a long string
	maxWork   = 1 << 30  // units of work in one rendering; see below
)

// The work of a rendering is counted in units of about a nanosecond. Each operation costs as
// much as the size of what it touches: otherwise a loop around a comparison of two long texts
// would be a few steps, and take hours.
const (
	nodeWork   = 64  // an evaluated expression
	stepWork   = 256 // a tag, a loop iteration, or an item that is created
	readWork   = 8   // a byte of a text or an item of a list that an operation reads
	createWork = 4   // a created byte, which limits all texts together to 256 MiB
)

// fail stores the first error, with the current line.
func (s *state) fail(format string, args ...any) {
	if s.err == nil {
		s.err = fmt.Errorf("line %d: %.*s", s.line, maxError, fmt.Errorf(format, args...))
	}
}

var errTooMuchWork = errors.New("the template takes too many steps, or too many on long texts; does it have an endless loop?")

// spend charges work to the rendering's budget before the work is done, and reports whether the rendering may continue.
func (s *state) spend(work int) bool {
	s.work += work
	if s.work > s.limit || work > s.limit {
		s.fail("%w", errTooMuchWork)
	}
	return s.err == nil
}

// countSteps charges for tags, loop iterations or created items, and reports whether the rendering may continue.
func (s *state) countSteps(steps int) bool { return s.spend(stepWork * steps) }

// remainingSteps returns how many more steps are allowed.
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

// countBytes counts the work of creating a text of n bytes. Call it before creating the text.
func (s *state) countBytes(n int) bool {
	if n > maxText {
		s.fail("a text is longer than %d bytes", maxText)
	}
	return s.spend(createWork * n)
}

// limitText counts the work of creating a text. It returns the text, or "" if a limit is exceeded.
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
