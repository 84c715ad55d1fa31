package report

import (
	"fmt"
	"regexp"
	"strings"

	"carillon/internal/terminal"
)

// markdown builds a page in GitHub's Markdown. Its methods take plain text, which cannot become markup or HTML.
type markdown struct{ page strings.Builder }

// frontMatter adds the YAML header, which must come from an encoder.
func (m *markdown) frontMatter(yaml []byte) { fmt.Fprintf(&m.page, "---\n%s---\n", yaml) }

func (m *markdown) heading(level int, text string) {
	fmt.Fprintf(&m.page, "\n%s %s\n", strings.Repeat("#", level), markdownText(text))
}

// paragraph adds a paragraph. format may have markup, and each %s in it stands for a text.
func (m *markdown) paragraph(format string, texts ...string) {
	args := make([]any, len(texts))
	for i, text := range texts {
		args[i] = markdownText(text)
	}
	fmt.Fprintf(&m.page, "\n"+format+"\n", args...)
}

// table adds a table of names and values, without the rows whose value is empty.
func (m *markdown) table(rows [][2]string) {
	m.page.WriteString("\n| | |\n|---|---|\n")
	for _, row := range rows {
		if row[1] != "" {
			fmt.Fprintf(&m.page, "| %s | %s |\n", markdownText(row[0]), markdownText(row[1]))
		}
	}
}

// code adds a code block, whose fence is longer than any that the code has.
func (m *markdown) code(language, code string) {
	fence := "```"
	for strings.Contains(code, fence) {
		fence += "`"
	}
	fmt.Fprintf(&m.page, "\n%s%s\n%s\n%[1]s\n", fence, language, terminal.Escape(strings.TrimSuffix(code, "\n")))
}

func (m *markdown) String() string { return m.page.String() }

// markup matches the characters that may mean something within a line: emphasis, code, links, HTML, entities, cells, formulas,
// emoji, and the parts by which a bare address is recognized. The first alternative is a word such as seq_cls, which needs no escape.
var markup = regexp.MustCompile("[\\pL\\pN]_[\\pL\\pN]|(?i:ww\\.)|[\\\\`*_~\\[\\]<>&|$#:@]")

// markdownText escapes a text for use within a line or a cell.
func markdownText(text string) string {
	return markup.ReplaceAllStringFunc(terminal.EscapeLine(text), func(match string) string {
		if len(match) > 1 && strings.Contains(match, "_") {
			return match
		}

		last := len(match) - 1
		return match[:last] + `\` + match[last:]
	})
}
