package records

import (
	"fmt"
	"strings"
)

// quoteChecker checks a CSV text against RFC 4180 and the limits of a record, before encoding/csv reads it. That package has no
// limits: after an unclosed quote, it would load the rest of the file. A quoteChecker keeps nothing of the text.
type quoteChecker struct {
	delimiter, quote string

	inQuotes bool // the last line has ended inside a quoted cell

	// These describe the current record.
	firstLine    int
	size, cells  int
	hasBareQuote bool
}

// quoteError is a misplaced quote. It rejects the whole file, because the quote may have joined or cut the records after it.
type quoteError struct {
	firstLine, line, column int
}

func (e *quoteError) Error() string {
	if e.firstLine != e.line {
		return fmt.Sprintf("%d: an unclosed or misplaced quote in the record that starts on line %d, at column %d",
			e.line, e.firstLine, e.column)
	}
	return fmt.Sprintf("%d: a stray quote at column %d: quote the whole cell and double the quotes inside it", e.line, e.column)
}

// checkQuotes counts the records with a quote inside an unquoted cell. Any other violation of RFC 4180 is a *quoteError. The text of
// each error begins with the number of its line.
func checkQuotes(text text, delimiter, quote string) (bareQuotes int, err error) {
	c := quoteChecker{delimiter: delimiter, quote: quote}
	number := 0
	lastSize := 0

	for line := range text.lines {
		number++
		lastSize = len(line)
		if !c.inQuotes {
			c = quoteChecker{delimiter: delimiter, quote: quote, firstLine: number, cells: 1}
		}

		content := strings.TrimSuffix(line, "\n")
		if c.size+len(content) > maxRecord {
			return 0, fmt.Errorf("%d: %w: is a quote not closed?", c.firstLine, tooLong("record"))
		}
		c.size += len(line)

		if column := c.scan(content); column > 0 {
			return 0, &quoteError{firstLine: c.firstLine, line: number, column: column}
		}
		if err := checkColumns(c.cells); err != nil {
			return 0, fmt.Errorf("%d: %w", c.firstLine, err)
		}
		if c.hasBareQuote && !c.inQuotes {
			bareQuotes++
		}
	}

	if c.inQuotes {
		return 0, &quoteError{firstLine: c.firstLine, line: number, column: lastSize + 1}
	}
	return bareQuotes, nil
}

// scan reads a line, or as much of it as shows that there are too many cells. It returns the column of a quote that neither is
// doubled nor ends its cell, or 0.
func (c *quoteChecker) scan(line string) (strayColumn int) {
	if !c.inQuotes && !strings.Contains(line, c.quote) {
		c.cells += strings.Count(line, c.delimiter)
		return 0
	}

	rest := line
	for rest != "" && c.cells <= maxColumns {
		if !c.inQuotes {
			if rest, c.inQuotes = strings.CutPrefix(rest, c.quote); c.inQuotes {
				continue
			}

			cell, after, hasNext := strings.Cut(rest, c.delimiter)
			c.hasBareQuote = c.hasBareQuote || strings.Contains(cell, c.quote)
			if hasNext {
				c.cells++
			}
			rest = after
			continue
		}

		_, after, hasQuote := strings.Cut(rest, c.quote)
		switch {
		case !hasQuote:
			return 0
		case strings.HasPrefix(after, c.quote):
			rest = after[len(c.quote):]
		case strings.HasPrefix(after, c.delimiter):
			c.inQuotes = false
			c.cells++
			rest = after[len(c.delimiter):]
		case after == "":
			c.inQuotes = false
			return 0
		default:
			return len(line) - len(after) - len(c.quote) + 1
		}
	}
	return 0
}

// isStrictCSV reports whether all quotes of a text are as RFC 4180 says.
func isStrictCSV(text text, delimiter, quote string) bool {
	bareQuotes, err := checkQuotes(text, delimiter, quote)
	return err == nil && bareQuotes == 0
}
