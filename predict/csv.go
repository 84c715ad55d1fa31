package predict

import (
	"encoding/csv"
	"io"
	"regexp"
	"strings"
)

// writeCSV writes lines of cells, and escapes the cells that a spreadsheet would run as formulas.
func writeCSV(w io.Writer, lines [][]string) error {
	escaped := make([][]string, len(lines))
	for i, line := range lines {
		for _, cell := range line {
			escaped[i] = append(escaped[i], escapeFormula(cell))
		}
	}
	return csv.NewWriter(w).WriteAll(escaped)
}

// signedNumber matches harmless cells that begin like a formula: numbers such as -1, +0,5 and -3%, and a lone + or -,
// which may be the name of a class.
var signedNumber = regexp.MustCompile(`^[+-]([\d.,]+([eE][+-]?\d+)?%?)?$`)

// escapeFormula puts an apostrophe before a text that a spreadsheet would run as a formula. See
// https://owasp.org/www-community/attacks/CSV_Injection.
func escapeFormula(cell string) string {
	text := strings.TrimSpace(cell)

	startsFormula := text != "" && strings.ContainsAny(text[:1], "=+-@")
	if startsFormula && !signedNumber.MatchString(text) {
		return "'" + cell
	}
	return cell
}
