package jinja

import (
	"math"
	"strconv"
	"strings"

	"carillon/internal/strictmath"
)

// maxExactInt is the limit up to which a float64 represents every integer exactly.
const maxExactInt = 1 << 53

func toInt(s *state, v any, a args) any {
	def := a.bind(s, "int", "default")[0]
	switch v := v.(type) {
	case string:
		text := strings.TrimFunc(v, isSpace)
		if n, err := strconv.ParseInt(text, 10, 64); err == nil {
			return n
		}
		if f, err := strconv.ParseFloat(text, 64); err == nil && math.Abs(f) < maxExactInt {
			return int64(f)
		}
	default:
		if n, ok := asInt(v); ok {
			return n
		}
		if f, ok := asFloat(v); ok && math.Abs(f) < maxExactInt {
			return int64(f)
		}
	}

	if !isMissing(def) {
		return def
	}
	return int64(0)
}

func toFloat(s *state, v any, a args) any {
	def := a.bind(s, "float", "default")[0]
	if f, ok := asFloat(v); ok {
		return f
	}
	if text, ok := v.(string); ok {
		if f, err := strconv.ParseFloat(strings.TrimFunc(text, isSpace), 64); err == nil {
			return f
		}
	}

	if !isMissing(def) {
		return def
	}
	return 0.0
}

// round implements the filter round. Its default method rounds halves to even, as Python does.
func round(s *state, v any, a args) any {
	given := a.bind(s, "round", "precision", "method")
	digits := s.number("round", given[0], 0)
	if n, ok := v.(int64); ok && digits >= 0 {
		return n
	}

	f := s.requiredNumber("round", v)
	scale := strictmath.Pow(10, float64(digits))
	switch method := s.text("round", given[1], "common"); method {
	case "common":
		if digits < 0 {
			return math.RoundToEven(f*scale) / scale
		}
		text := strconv.FormatFloat(f, 'f', int(min(digits, 100)), 64)
		rounded, _ := strconv.ParseFloat(text, 64)
		return rounded
	case "ceil":
		return math.Ceil(f*scale) / scale
	case "floor":
		return math.Floor(f*scale) / scale
	default:
		s.fail("round: method %q, expected common, ceil or floor", method)
	}
	return nil
}
