// Package texttable lays out tables for a terminal, with or without borders. It measures cells by their width on
// the screen, so tables with Chinese or Japanese text line up too. It escapes control characters first, because that
// changes their width.
package texttable

import (
	"strings"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/jedib0t/go-pretty/v6/text"

	"carillon/internal/terminal"
)

const (
	gap          = 2  // spaces between the columns of a table without borders
	maxCellWidth = 60 // width at which a table with borders wraps a cell
)

// Align replaces the tabs in s with spaces, so that the cells of adjacent lines form columns.
//
// Lines may have different numbers of cells. The text after a line's last tab belongs to no column, so a long
// remark does not widen the table.
func Align(s string) string {
	var rows [][]string
	for line := range strings.Lines(terminal.Escape(s)) {
		rows = append(rows, strings.Split(line, "\t"))
	}

	var out strings.Builder
	var widths []int
	for i, row := range rows {
		last := len(row) - 1

		// A column keeps its width for as long as consecutive rows have a cell in it. Forget the widths of the
		// columns that this row lacks, and measure the columns that start in this row.
		widths = widths[:min(len(widths), last)]
		for column := len(widths); column < last; column++ {
			widths = append(widths, columnWidth(rows[i:], column))
		}

		for column, width := range widths {
			out.WriteString(text.Pad(row[column], width+gap, ' '))
		}
		out.WriteString(row[last])
	}
	return out.String()
}

// columnWidth returns the width of the widest cell in a column. It measures from rows[0] downwards, and stops at the
// first row that has no tab-terminated cell in that column.
func columnWidth(rows [][]string, column int) int {
	width := 0
	for _, row := range rows {
		if column >= len(row)-1 {
			break
		}
		width = max(width, text.StringWidthWithoutEscSequences(row[column]))
	}
	return width
}

// Column describes a column of a table with headings.
type Column struct {
	Heading    string
	AlignRight bool
}

// Bordered draws a table with headings and borders, and wraps long cells. The result has no final newline.
func Bordered(columns []Column, rows [][]string) string {
	return newWriter(columns, rows).Render()
}

// Plain is like Bordered, but returns lines, and separates the columns only by spaces.
func Plain(columns []Column, rows [][]string) []string {
	w := newWriter(columns, rows)
	w.Style().Options = table.OptionsNoBordersAndSeparators
	w.Style().Box.PaddingLeft = ""
	w.Style().Box.PaddingRight = strings.Repeat(" ", gap)
	w.SuppressTrailingSpaces()
	return strings.Split(w.Render(), "\n")
}

func newWriter(columns []Column, rows [][]string) table.Writer {
	w := table.NewWriter()
	w.SetStyle(table.StyleLight)
	w.Style().Format.Header = text.FormatDefault

	var headings table.Row
	var configs []table.ColumnConfig
	for i, column := range columns {
		config := table.ColumnConfig{Number: i + 1, WidthMax: maxCellWidth, WidthMaxEnforcer: text.WrapSoft}
		if column.AlignRight {
			config.Align = text.AlignRight
		}
		configs = append(configs, config)
		headings = append(headings, terminal.Escape(column.Heading))
	}
	w.AppendHeader(headings)
	w.SetColumnConfigs(configs)

	for _, cells := range rows {
		var row table.Row
		for _, cell := range cells {
			row = append(row, terminal.Escape(cell))
		}
		w.AppendRow(row)
	}
	return w
}

// Wrap breaks the lines of a text at spaces, and indents the continuations. It leaves a long word, such as a path, whole.
func Wrap(message string, width int) string {
	var lines []string
	for line := range strings.SplitSeq(terminal.Escape(message), "\n") {
		words := strings.Split(line, " ")

		current := words[0]
		for _, word := range words[1:] {
			if text.StringWidth(current+" "+word) > width {
				lines = append(lines, current)
				current = " "
			}
			current += " " + word
		}
		lines = append(lines, current)
	}
	return strings.Join(lines, "\n")
}
