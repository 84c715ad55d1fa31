package guess

import (
	"fmt"
	"iter"
	"regexp"
	"slices"
	"strings"

	"carillon/data/records"
	"carillon/data/schema"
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
	Reference Role = "reference answers"
	SplitBy   Role = "split_by"
	Baseline  Role = "baseline"
	BalanceBy Role = "balance_by"
	Graded    Role = "read by a grader"
	NotUsed   Role = "not used"
)

// assignRoles derives the role of each column from the schema, so that the roles match how the records are really read.
func (t *table) assignRoles(s schema.Schema) {
	outputs := schema.OutputColumns(s.Output(), t.records)
	if rejected := s.Rejected(); rejected != "" {
		outputs = append(outputs, rejected)
	}
	inputs := s.Inputs()
	hasReferences := t.records[0].Answers != nil && schema.IsAnswerField(s.Output())

	for _, c := range t.columns {
		// The field "a" covers the column "a.b", unless "a" is a column itself.
		coversColumn := func(field string) bool {
			return c.Name == field || (strings.HasPrefix(c.Name, field+".") && t.column(field) == nil)
		}
		readsColumn := func(g job.Grader) bool { return g.Type == job.ProgramGrader || coversColumn(grader.Field(g)) }

		switch {
		case slices.ContainsFunc(outputs, coversColumn):
			c.Role = Output
		case slices.ContainsFunc(inputs, coversColumn):
			c.Role = Input
		case hasReferences && schema.IsAnswerField(c.Name):
			c.Role = Reference
		case slices.ContainsFunc(t.Graders, readsColumn):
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

// findLeaks adds a note to each column that leaks the output, and returns a warning for those that are inputs.
func (t *table) findLeaks() (warnings []string) {
	outputs := t.columns.where(hasRole(Output))
	if len(outputs) != 1 || len(outputs[0].counts) < 2 || outputs[0].filled < minEvidence {
		return nil
	}

	for _, c := range t.columns {
		leaks := c.Role != Output && (t.determines(c, outputs[0]) || t.spellsOut(c, outputs[0]))
		if !leaks {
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

// minEvidence is the minimum number of records needed to conclude that a column leaks the output.
const minEvidence = 20

// determines reports whether the output could be looked up from c, a column of classes or numbers: records with the
// same value in c nearly always have the same output. The values must repeat, or this would be trivially true.
func (t *table) determines(c, output *Column) bool {
	isClassOrNumber := c.Kind == Class || c.Kind == Number
	if !isClassOrNumber || !c.repeats(5) || c.filled < minEvidence {
		return false
	}

	var answers []string
	answersByCell := map[string][]string{}
	for cell, answer := range t.pairs(c, output) {
		answers = append(answers, answer)
		answersByCell[cell] = append(answersByCell[cell], answer)
	}

	mistakes := 0
	for _, ofCell := range answersByCell {
		mistakes += outsideMajority(ofCell)
	}

	// If nearly all records have one class, then any column predicts it.
	beatsConstant := 2*mistakes < outsideMajority(answers)
	return nearlyAlwaysHolds(len(answers), mistakes) && beatsConstant
}

// outsideMajority counts the values that differ from the most frequent one.
func outsideMajority(values []string) int {
	counts := map[string]int{}
	most := 0
	for _, v := range values {
		counts[v]++
		most = max(most, counts[v])
	}
	return len(values) - most
}

// nearlyAlwaysHolds reports whether a pattern was tested on enough records, and fails in at most 2% of them.
func nearlyAlwaysHolds(tested, exceptions int) bool {
	return tested >= minEvidence && exceptions <= tested/50
}

// spellsOut reports whether the text column c contains the output. For a few classes, nearly every text must mention its
// record's class and no other. For any other output, the text must equal it.
func (t *table) spellsOut(c, output *Column) bool {
	if !c.isText() || output.numbers > 0 || c.filled < minEvidence {
		return false
	}

	hasFewClasses := output.Kind == Class && len(output.counts) <= fewClasses
	if !hasFewClasses {
		return t.nearlyAllAgree(c, output, func(cell, answer string) bool { return cell == answer })
	}

	mentionsOnlyAnswer := func(cell, answer string) bool {
		for class := range output.counts {
			// The answer "not spam" also mentions the class "spam", which does not count.
			if hasWords(cell, class) && !hasWords(answer, class) {
				return false
			}
		}
		return hasWords(cell, answer)
	}
	return t.nearlyAllAgree(c, output, mentionsOnlyAnswer)
}

// hasWords reports whether text contains phrase as whole words, ignoring case.
func hasWords(text, phrase string) bool {
	spaced := func(s string) string { return " " + strings.Join(wordsOf(strings.ToLower(s)), " ") + " " }
	return strings.Contains(spaced(text), spaced(phrase))
}

// nearlyAllAgree reports whether the values of a and b agree in nearly all records that have both.
func (t *table) nearlyAllAgree(a, b *Column, agree func(x, y string) bool) bool {
	var tested, exceptions int
	for x, y := range t.pairs(a, b) {
		tested++
		if !agree(x, y) {
			exceptions++
		}

		// Stop early if there would be too many exceptions even if all other records agreed.
		if !nearlyAlwaysHolds(len(t.records), exceptions) {
			return false
		}
	}
	return nearlyAlwaysHolds(tested, exceptions)
}

// pairs yields the values of a and b in each record that has both.
func (t *table) pairs(a, b *Column) iter.Seq2[string, string] {
	return func(yield func(x, y string) bool) {
		for _, r := range t.records {
			x := a.cell(r)
			y := b.cell(r)
			if x == "" || y == "" {
				continue
			}
			if !yield(x, y) {
				return
			}
		}
	}
}

// cell returns a record's value as a text, or "" if it has none.
func (c *Column) cell(r records.Record) string {
	if value, _ := records.LookUp(r.Fields, c.Name); !records.Missing(value) {
		return strings.TrimSpace(records.Text(value))
	}
	return ""
}

// maxRows is the maximum number of unused columns that a Table lists.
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
func (r Reading) Column(name string) *Column { return columns(r.Columns).named(name) }
