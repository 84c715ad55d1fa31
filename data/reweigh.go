package data

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"carillon/internal/data/guess"
	"carillon/internal/data/records"
	"carillon/internal/english"
)

// checkBalanceBy returns an error unless the training records of a source have the column of balance_by.
func checkBalanceBy(s Source, name string) error {
	present := map[string]bool{}
	for _, c := range s.Reading.Columns {
		present[c.Name] = true
	}
	switch c := s.Reading.Column(name); {
	case name == "":
		return nil
	case c == nil:
		return fmt.Errorf("balance_by: no column %q; the columns are %s", name, english.ListNames(present, name))
	case c.Role == guess.Output:
		return fmt.Errorf("balance_by: %s; it is the output: expected a column of groups (the key balance evens out the classes)", name)
	}
	return nil
}

// GroupOf returns a record's value in a column of groups, whatever its case and however a number is written, or "" if
// it has none.
func GroupOf(r records.Record, column string) string {
	value, _ := records.LookUp(r.Fields, column)
	text := fold(records.Text(value))
	if x, err := strconv.ParseFloat(text, 64); err == nil && strings.Contains(text, ".") { // 007 may be another id than 7
		return strconv.FormatFloat(x, 'f', -1, 64)
	}
	return text
}

// stratumOf is GroupOf for balance_by, where a mark such as NA means no group.
func stratumOf(r records.Record, column string) string {
	if value, _ := records.LookUp(r.Fields, column); column == "" || records.Missing(value) {
		return ""
	}
	return GroupOf(r, column)
}

// weigh returns each cell's fraction of the draws from its set, and tells the report what balance_by has done.
func (t *Tokenized) weigh(members map[cell][]*shardRow) (map[cell]float64, error) {
	fractions := map[cell]float64{}
	done := reweighed{groups: map[string]bool{}}
	for set := range len(t.settings.Datasets) + 1 {
		table := newCrossTable(members, set)
		maps.Copy(fractions, table.fractions(t.settings, &done))
		done.noteEmpty(table, t.settings.Labels)
	}
	if t.settings.BalanceBy == "" {
		return fractions, nil
	}
	if n := len(done.groups); n < 2 || 2*n > done.grouped {
		return nil, fmt.Errorf("balance_by: %s; it has %s in %s: expected two groups or more, with several examples each",
			t.settings.BalanceBy, plural(n, "value"), plural(done.grouped, "training example"))
	}
	t.Report.Reweighed = done.line(t.settings.BalanceBy)
	t.Report.ModelWarnings = append(t.Report.ModelWarnings, done.warnings()...)
	return fractions, nil
}

// crossTable counts the rows of one set by group and class.
type crossTable struct {
	set     int
	cells   map[cell]float64
	groups  map[string]float64 // these three count only rows that have a group
	classes map[int32]float64
	grouped float64
}

func newCrossTable(members map[cell][]*shardRow, set int) crossTable {
	t := crossTable{set: set, cells: map[cell]float64{}, groups: map[string]float64{}, classes: map[int32]float64{}}
	for c, rows := range members {
		n := float64(len(rows)) // integers, so the order of the sums does not matter
		if c.set != set {
			continue
		}
		t.cells[c] = n
		if c.group != "" {
			t.groups[c.group] += n
			t.classes[c.class] += n
			t.grouped += n
		}
	}
	return t
}

// fractions returns each cell's fraction of the set. A cell gets the rows that it would have if group and class were independent,
// rows of the group x rows of the class / all rows (Kamiran and Calders 2012, "Data preprocessing techniques for
// classification without discrimination", algorithm 3). Then balance: sampling gives each class the same fraction.
func (t crossTable) fractions(settings rowSettings, done *reweighed) map[cell]float64 {
	fractions := map[cell]float64{}
	ofClass := map[int32]float64{}
	all := 0.0
	for _, c := range slices.SortedFunc(maps.Keys(t.cells), cell.compare) {
		n := t.cells[c]
		if c.group != "" {
			n = done.limit(c, settings.Labels[c.class], n, t.groups[c.group]*t.classes[c.class]/t.grouped)
		} else if c.set == 0 || !settings.Datasets[c.set-1].Replay {
			done.missing += int(n)
		}
		fractions[c] = n
		ofClass[c.class] += n
		all += n
	}
	for c := range fractions {
		if settings.Balance == "sampling" {
			all = ofClass[c.class] * float64(len(ofClass))
		}
		fractions[c] /= all
	}
	return fractions
}

// reweighed is what balance_by has done.
type reweighed struct {
	groups           map[string]bool
	grouped, missing int       // rows with a group, and without
	weights          []float64 // of each cell's rows
	empty, tiny      []string  // cells, as group/class
}

// limit returns the rows that a cell of n rows gets instead of the wanted ones, and notes it.
func (r *reweighed) limit(c cell, class string, n, wanted float64) float64 {
	if wanted > maxRepeats*n {
		wanted = maxRepeats * n
		r.tiny = append(r.tiny, c.group+"/"+class)
	}
	r.groups[c.group] = true
	r.grouped += int(n)
	r.weights = append(r.weights, wanted/n)
	return wanted
}

func (r *reweighed) noteEmpty(t crossTable, labels []string) {
	classes := slices.Sorted(maps.Keys(t.classes))
	for _, group := range slices.Sorted(maps.Keys(t.groups)) {
		for _, class := range classes {
			if t.cells[cell{set: t.set, class: class, group: group}] == 0 {
				r.empty = append(r.empty, group+"/"+labels[class])
			}
		}
	}
}

func (r reweighed) line(column string) string {
	text := fmt.Sprintf("%s of %q; examples have weights from %.3g to %.3g",
		plural(len(r.groups), "group"), column, slices.Min(r.weights), slices.Max(r.weights))
	if r.missing > 0 {
		text += "; " + plural(r.missing, "example") + " without a group, with weight 1"
	}
	return text
}

func (r reweighed) warnings() (out []string) {
	if r.empty != nil {
		out = append(out,
			fmt.Sprintf("balance_by: there is no training example of %s (group/class), "+
				"so the group still predicts the class: add such examples", quoteNames(r.empty)))
	}
	if r.tiny != nil {
		out = append(out,
			fmt.Sprintf("balance_by: the examples of %s (group/class) are too few, and get the largest weight, %d, "+
				"so the group still predicts the class: add such examples", quoteNames(r.tiny), maxRepeats))
	}
	return out
}
