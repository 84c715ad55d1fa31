package records

import (
	"encoding/json"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// gapMarks are what R, pandas, databases and Excel write for a missing value. "None" is not among them: it is a common
// name of a class.
var gapMarks = []string{
	"", "NA", "N/A", "n/a", "<NA>", "NaN", "nan", "NaT", "NULL", "null", `\N`,
	"#N/A", "#DIV/0!", "#NAME?", "#NULL!", "#NUM!", "#REF!", "#VALUE!",
}

// Missing reports whether a cell has no value: it is null, empty, white space, or a mark such as NA, NaN or #N/A.
func Missing(value any) bool {
	text, isText := value.(string)
	return value == nil || isText && slices.Contains(gapMarks, strings.TrimSpace(text))
}

// Number returns a field as a finite number. A text may have a decimal comma and thousands separators: 3,5 and
// 1.234,5 and 1,234.5 are numbers. Whether 1,234 and 1.234 are above 1000 follows from the other cells of the column.
// The column's Unit is ignored: 12% is 12.
func (r Record) Number(field string) (x float64, ok bool) {
	switch value, _ := LookUp(r.Fields, field); v := value.(type) {
	case json.Number:
		return plainNumber(v.String())
	case string:
		var mark byte
		if r.File != nil {
			mark = r.File.decimalMarks[field]
		}
		if unit := r.Unit(field); unit != "" {
			return parseAmount(strings.TrimSpace(v), unit, mark)
		}
		return parseNumber(strings.TrimSpace(v), mark)
	}
	return 0, false
}

// parseNumber parses a number. mark is the decimal mark for a text that could have either. If it is 0, such a text is
// a number only if it is a plain one.
func parseNumber(text string, mark byte) (float64, bool) {
	p, isPoint := withPoint(text)
	c, isComma := withComma(text)
	switch {
	case isComma && (!isPoint || mark == ','):
		return c, true
	case isComma && p != c && mark == 0:
		return plainNumber(text)
	}
	return p, isPoint
}

// Thousands may also be separated by spaces, among them those that do not break, and by Swiss apostrophes.
const groupMarks = " \u00a0\u202f'’"

var (
	groupedPoint = regexp.MustCompile(`^[-+]?[1-9]\d{0,2}([,` + groupMarks + `]\d{3})+(\.\d+)?$`)
	decimalComma = regexp.MustCompile(`^[-+]?(\d+|[1-9]\d{0,2}([.` + groupMarks + `]\d{3})+)(,\d+)?([eE][-+]?\d+)?$`)
)

// withPoint parses a number with a decimal point.
func withPoint(text string) (float64, bool) {
	if groupedPoint.MatchString(text) {
		text = without(text, ","+groupMarks)
	}
	return plainNumber(text)
}

// withComma parses a number with a decimal comma.
func withComma(text string) (float64, bool) {
	if !decimalComma.MatchString(text) {
		return 0, false
	}
	return plainNumber(strings.Replace(without(text, "."+groupMarks), ",", ".", 1))
}

func plainNumber(text string) (float64, bool) {
	x, err := strconv.ParseFloat(text, 64)
	if err != nil || math.IsNaN(x) || math.IsInf(x, 0) || strings.ContainsAny(text, "xX_") { // Go's own forms
		return 0, false
	}
	return x, true
}

func without(text, chars string) string {
	return strings.Map(func(r rune) rune {
		if strings.ContainsRune(chars, r) {
			return -1
		}
		return r
	}, text)
}

func startsLikeNumber(cell string) bool {
	cell = strings.TrimLeft(cell, "-+.")
	return cell != "" && '0' <= cell[0] && cell[0] <= '9'
}
