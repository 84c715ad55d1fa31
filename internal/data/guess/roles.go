package guess

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"carillon/internal/data/records"
	"carillon/internal/data/schema"
	"carillon/internal/texttable"
	"carillon/job"
	"carillon/objectives/grader"
)

// Role is what a column is used for.
type Role string

// The roles of columns.
const (
	Input     Role = "input"
	Output    Role = "output"
	SplitBy   Role = "split_by"
	Baseline  Role = "baseline"
	BalanceBy Role = "balance_by"
	Graded    Role = "read by a grader"
	NotUsed   Role = "not used"
)

// assignRoles takes the roles from the schema that reads the records, so they cannot differ from what it does.
func (t *table) assignRoles(s schema.Schema) {
	outputs := schema.OutputColumns(s.Output(), t.records)
	inputs := s.Inputs()
	for _, c := range t.columns {
		isIn := func(field string) bool {
			return c.Name == field || strings.HasPrefix(c.Name, field+".") && t.column(field) == nil
		}
		switch {
		case slices.ContainsFunc(outputs, isIn), s.Rejected() != "" && isIn(s.Rejected()):
			c.Role = Output
		case slices.ContainsFunc(inputs, isIn):
			c.Role = Input
		case slices.ContainsFunc(t.Graders, func(g job.Grader) bool { return g.Type == job.ProgramGrader || isIn(grader.Field(g)) }):
			c.Role = Graded
		case c.Name == t.SplitBy:
			c.Role = SplitBy
		case c.Name == t.Baseline:
			c.Role = Baseline
		case c.Name == t.BalanceBy:
			c.Role = BalanceBy
		default:
			c.Role = NotUsed
		}
	}
}

// giveaways notes the columns from which the output can be read off, and returns a warning for those that are inputs.
func (t *table) giveaways() (warnings []string) {
	outputs := t.columns.where(hasRole(Output))
	if len(outputs) != 1 || len(outputs[0].counts) < 2 || outputs[0].filled < minEvidence {
		return nil
	}
	for _, c := range t.columns {
		if c.Role == Output || !t.determines(c, outputs[0]) && !t.spellsOut(c, outputs[0]) {
			continue
		}
		c.Note = "gives the answer away"
		if c.Role == Input {
			warnings = append(warnings,
				fmt.Sprintf("the input %q gives the output %q away: the scores say nothing about new records, unless these have it too",
					c.Name, outputs[0].Name))
		}
	}
	return warnings
}

// minEvidence is how many records must agree before a column is said to give the output away.
const minEvidence = 20

// determines reports whether records with the same class or number in c have the same output.
func (t *table) determines(c, output *Column) bool {
	if c.Kind != Class && c.Kind != Number || !c.repeats(5) || c.filled < minEvidence {
		return false
	}
	first := map[string]string{}
	seen := map[string]bool{}
	return t.allPairs(c, output, func(cell, answer string) bool {
		if _, ok := first[cell]; !ok {
			first[cell] = answer
			seen[answer] = true
		}
		return first[cell] == answer
	}) && len(seen) > 1
}

// spellsOut reports whether the texts in c have the name of their class and of no other, or are the text to generate.
func (t *table) spellsOut(c, output *Column) bool {
	if !c.isText() || output.numbers > 0 || c.filled < minEvidence {
		return false
	}
	return t.allPairs(c, output, func(cell, answer string) bool {
		if output.Kind != Class || len(output.counts) > fewClasses {
			return cell == answer
		}
		for class := range output.counts {
			if has := hasWords(cell, class); has != strings.EqualFold(class, answer) && !(has && hasWords(answer, class)) {
				return false
			}
		}
		return true
	})
}

// hasWords reports whether a text has a phrase, as whole words in any case.
func hasWords(text, phrase string) bool {
	spaced := func(s string) string { return " " + strings.Join(wordsOf(strings.ToLower(s)), " ") + " " }
	return strings.Contains(spaced(text), spaced(phrase))
}

// allPairs reports whether the values of two columns agree in nearly all records that have both.
func (t *table) allPairs(a, b *Column, agree func(x, y string) bool) bool {
	allowed := min(a.filled, b.filled) / 50
	for _, r := range t.records {
		if x, y := a.cell(r), b.cell(r); x != "" && y != "" && !agree(x, y) {
			allowed--
			if allowed < 0 {
				return false
			}
		}
	}
	return true
}

// cell returns a record's value as a text, or "" if it has none.
func (c *Column) cell(r records.Record) string {
	if value, _ := records.LookUp(r.Fields, c.Name); !records.Missing(value) {
		return strings.TrimSpace(records.Text(value))
	}
	return ""
}

// maxRows is how many columns that are not used get a row in a Table.
const maxRows = 40

var trailingSpace = regexp.MustCompile(` +\n`)

// Table returns an indented row for each column: its name, its kind and its role.
func Table(all []*Column) string {
	var b strings.Builder
	unused := 0
	for _, c := range all {
		if c.Role == NotUsed || c.Role == "" {
			unused++
			if unused > maxRows {
				continue
			}
		}
		fmt.Fprintf(&b, "  %q\t%s\t%s\n", c.Name, c.describe(), strings.TrimSuffix(string(c.Role)+"; "+c.Note, "; "))
	}
	if unused > maxRows {
		fmt.Fprintf(&b, "  %d more columns are not used\n", unused-maxRows)
	}

	aligned := texttable.Align(b.String())
	return strings.TrimSuffix(trailingSpace.ReplaceAllString(aligned, "\n"), "\n")
}

// Column returns the column with a name, or nil.
func (r Reading) Column(name string) *Column { return (&table{columns: r.Columns}).column(name) }
