package records

import "strings"

const doubleQuote, singleQuote = `"`, "'"

// detectQuote returns the quote of a table. It is the single quote if all of those enclose cells of a regular table, and either
// double quotes do not, or most rows have such a cell. Apostrophes in a text do not pass the first test.
func detectQuote(text, delimiter string) string {
	opened := strings.Count(text, "\n"+singleQuote) + strings.Count(text, delimiter+singleQuote)
	if strings.HasPrefix(text, singleQuote) {
		opened++
	}

	isRegularWith := func(quote string) bool {
		return isStrictCSV(text, delimiter, quote) && fitOf(quotedRows(text, delimiter, quote)) == 1
	}
	if opened == 0 || !isRegularWith(singleQuote) {
		return doubleQuote
	}

	_, rows := countAsWide(quotedRows(text, delimiter, singleQuote).all)
	if 2*opened >= rows || !isRegularWith(doubleQuote) {
		return singleQuote
	}
	return doubleQuote
}
