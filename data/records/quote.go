package records

import "strings"

const doubleQuote, singleQuote = `"`, "'"

// detectQuote returns the quote of a table. It is the single quote if all of those enclose cells of a regular table, and either
// double quotes do not, or most rows have such a cell. Apostrophes in a text do not pass the first test.
func detectQuote(text, delimiter string) string {
	opened := strings.Count("\n"+text, "\n"+singleQuote) + strings.Count(text, delimiter+singleQuote)
	if opened == 0 {
		return doubleQuote
	}
	rows, errs := quotedRows(text, delimiter, singleQuote, false)
	if len(errs) > 0 || fitOf(rows) < 1 {
		return doubleQuote
	}
	usual, errs := quotedRows(text, delimiter, doubleQuote, false)
	if len(errs) > 0 || fitOf(usual) < 1 || 2*opened >= len(rows) {
		return singleQuote
	}
	return doubleQuote
}
