package records

import (
	"encoding/json"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// missingMarks are what R, pandas, databases and Excel write for a missing value. "None" is not among them: it is a common
// name of a class.
var missingMarks = []string{
	"", "NA", "N/A", "n/a", "<NA>", "NaN", "nan", "NaT", "NULL", "null", `\N`,
	"#N/A", "#DIV/0!", "#NAME?", "#NULL!", "#NUM!", "#REF!", "#VALUE!",
}

// Missing reports whether a cell has no value: it is null, empty, white space, or a mark such as NA, NaN or #N/A.
func Missing(value any) bool {
	text, isText := value.(string)
	return value == nil || (isText && slices.Contains(missingMarks, strings.TrimSpace(text)))
}

// Number returns a field as a finite number. A text may have a decimal comma and thousands separators: 3,5 and
// 1.234,5 and 1,234.5 are numbers. An ambiguous text, such as 1,234, is read with the column's decimal mark.
// The column's Unit is ignored: 12% is 12.
func (r Record) Number(field string) (x float64, ok bool) {
	value, _ := LookUp(r.Fields, field)

	switch v := value.(type) {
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

// parseNumber parses a number with a decimal point or a decimal comma. mark is the column's decimal mark, '.' or ',',
// and decides ambiguous texts such as 1,234. If mark is 0 (unknown), 1.234 is read as a decimal, and 1,234 is rejected.
func parseNumber(text string, mark byte) (float64, bool) {
	pointValue, isPoint := withPoint(text)
	commaValue, isComma := withComma(text)

	switch {
	case !isComma:
		return pointValue, isPoint
	case !isPoint || mark == ',':
		return commaValue, true
	case mark == 0 && pointValue != commaValue:
		return plainNumber(text) // The text is ambiguous, so allow no thousands separators.
	}
	return pointValue, true
}

// thousandsMarks are the thousands separators besides comma and point: spaces, non-breaking spaces and Swiss
// apostrophes.
const thousandsMarks = " \u00a0\u202f'’"

// groupedPoint matches numbers such as 1,234.5, and decimalComma numbers such as 3,5 and 1.234,5.
var (
	groupedPoint = regexp.MustCompile(`^[-+]?[1-9]\d{0,2}([,` + thousandsMarks + `]\d{3})+(\.\d+)?$`)
	decimalComma = regexp.MustCompile(`^[-+]?(\d+|[1-9]\d{0,2}([.` + thousandsMarks + `]\d{3})+)(,\d+)?([eE][-+]?\d+)?$`)
)

// withPoint parses a number with a decimal point.
func withPoint(text string) (float64, bool) {
	if groupedPoint.MatchString(text) {
		text = without(text, ","+thousandsMarks)
	}
	return plainNumber(text)
}

// withComma parses a number with a decimal comma.
func withComma(text string) (float64, bool) {
	if !decimalComma.MatchString(text) {
		return 0, false
	}
	return plainNumber(strings.Replace(without(text, "."+thousandsMarks), ",", ".", 1))
}

// plainNumber parses a finite decimal number without thousands separators.
func plainNumber(text string) (float64, bool) {
	x, err := strconv.ParseFloat(text, 64)
	if err != nil {
		return 0, false
	}

	isGoSyntax := strings.ContainsAny(text, "xX_") // hexadecimal, or with underscores
	if math.IsNaN(x) || math.IsInf(x, 0) || isGoSyntax {
		return 0, false
	}
	return x, true
}

// without removes all of the characters in chars from text.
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

// An amount is a number with a unit before or after it, such as $5 or 12 %. A unit is a currency or a percent sign.
const (
	unitPattern = `(%|[A-Z]{0,2}\p{Sc}|USD|EUR|GBP|CHF|JPY|CNY|INR|CAD|AUD|SEK|NOK|DKK|PLN|kr\.?|zł|Kč)`
	unitGap     = `[ \x{a0}\x{202f}]*`
	maxAmount   = 40 // maximum length of an amount in bytes
)

var amountPattern = regexp.MustCompile(`^([-+]?)(?:` + unitPattern + unitGap + `([-+]?[\d.].*)|([\d.].*?)` + unitGap + unitPattern + `)$`)

// cutUnit splits an amount into its number and its unit. Any other text is returned unchanged, with an empty unit.
func cutUnit(text string) (number, unit string) {
	if len(text) > maxAmount {
		return text, ""
	}

	// Accountants write -$5 as ($5).
	signed := text
	if strings.HasPrefix(text, "(") && strings.HasSuffix(text, ")") {
		signed = "-" + text[1:len(text)-1]
	}

	m := amountPattern.FindStringSubmatch(signed)
	if m == nil {
		return text, ""
	}

	// The submatches are the sign, and then either unit and number (2, 3) or number and unit (4, 5).
	return m[1] + m[3] + m[4], m[2] + m[5]
}

// Unit returns the currency or the percent sign of most numbers in a column of a table, or "".
func (r Record) Unit(field string) string {
	if r.File == nil {
		return ""
	}
	return r.File.units[field]
}

// parseAmount parses a number in a column that has a unit. It rejects a number with a different unit. Among
// percentages it also rejects a number without a unit, because 0.5 may mean 50%.
func parseAmount(text, unit string, mark byte) (float64, bool) {
	number, found := cutUnit(text)

	hasOtherUnit := found != "" && found != unit
	lacksPercent := found == "" && unit == "%" && number != "0"
	if hasOtherUnit || lacksPercent {
		return 0, false
	}
	return parseNumber(number, mark)
}
