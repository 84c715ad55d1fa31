package records

import (
	"regexp"
	"strings"
)

// A unit is a percent sign or a currency. An amount has one before or after its number.
const (
	unitPattern = `(%|[A-Z]{0,2}\p{Sc}|USD|EUR|GBP|CHF|JPY|CNY|INR|CAD|AUD|SEK|NOK|DKK|PLN|kr\.?|zł|Kč)`
	unitGap     = `[ \x{a0}\x{202f}]*`
	maxAmount   = 40 // bytes
)

var amountPattern = regexp.MustCompile(`^([-+]?)(?:` + unitPattern + unitGap + `([-+]?[\d.].*)|([\d.].*?)` + unitGap + unitPattern + `)$`)

// cutUnit returns the number and the unit of an amount, or else the text and "". Accountants write -$5 as ($5).
func cutUnit(text string) (number, unit string) {
	if len(text) > maxAmount {
		return text, ""
	}
	signed := text
	if strings.HasPrefix(text, "(") && strings.HasSuffix(text, ")") {
		signed = "-" + text[1:len(text)-1]
	}
	if m := amountPattern.FindStringSubmatch(signed); m != nil {
		return m[1] + m[3] + m[4], m[2] + m[5]
	}
	return text, ""
}

// Unit returns the currency or the percent sign of most numbers in a column of a table, or "".
func (r Record) Unit(field string) string {
	if r.File == nil {
		return ""
	}
	return r.File.units[field]
}

// parseAmount is parseNumber for a column with a unit. A number with another unit is rejected, and so is a bare one among
// percentages, where 0.5 may mean 50%.
func parseAmount(text, unit string, mark byte) (float64, bool) {
	number, own := cutUnit(text)
	if own != unit && (own != "" || unit == "%" && number != "0") {
		return 0, false
	}
	return parseNumber(number, mark)
}
