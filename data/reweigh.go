package data

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"carillon/data/guess"
	"carillon/data/records"
	"carillon/internal/wordlist"
)

// This file implements balance_by, which resamples the rows so that a column, such as gender, does not predict the class.
// A stratum is one value of that column. A set is one weighted dataset, or all unweighted ones, and a cell is the rows of
// a set that share stratum and class.

// checkBalanceBy returns an error if the named balance_by column is missing from a dataset, or is its output column.
func checkBalanceBy(s Source, name string) error {
	if name == "" {
		return nil
	}

	column := s.Reading.Column(name)
	if column == nil {
		present := map[string]bool{}
		for _, c := range s.Reading.Columns {
			present[c.Name] = true
		}
		return fmt.Errorf("balance_by: no column %q; the columns are %s", name, wordlist.JoinBySimilarity(present, name))
	}

	if column.Role == guess.Output {
		return fmt.Errorf("balance_by: %s; it is the output: expected a column of subgroups (the key balance evens out the classes)", name)
	}
	return nil
}

// SubgroupOf returns a record's normalized value in a column, or "" if it has none. "Female" becomes "female", and "1.50"
// becomes "1.5", so that different spellings fall into one subgroup.
func SubgroupOf(r records.Record, column string) string {
	value, _ := records.LookUp(r.Fields, column)
	text := normalize(records.Text(value))

	// Integers are left as they are, because 007 and 7 may be different ids.
	if x, err := strconv.ParseFloat(text, 64); err == nil && strings.Contains(text, ".") {
		return strconv.FormatFloat(x, 'f', -1, 64)
	}
	return text
}

// stratumOf returns a record's value in the balance_by column. It returns "" for a missing value, such as NA.
func stratumOf(r records.Record, column string) string {
	if value, _ := records.LookUp(r.Fields, column); column == "" || records.Missing(value) {
		return ""
	}
	return SubgroupOf(r, column)
}

// weigh returns each cell's sampling probability within its set, and records the effect of balance_by in the report.
func (t *Tokenized) weigh(members map[cell][]*rowOutline) (map[cell]float64, error) {
	fractions := map[cell]float64{}
	summary := reweighed{strata: map[string]bool{}}
	for set := range len(t.settings.Datasets) + 1 {
		table := newCrossTable(members, set)
		maps.Copy(fractions, table.fractions(t.settings, &summary))
		summary.noteEmpty(table, t.settings.Labels)
	}

	if t.settings.BalanceBy == "" {
		return fractions, nil
	}

	strata := len(summary.strata)
	strataAreTiny := summary.withStratum < 2*strata
	if strata < 2 || strataAreTiny {
		return nil, fmt.Errorf("balance_by: %s; it has %s in %s: expected two subgroups or more, with several examples each",
			t.settings.BalanceBy, plural(strata, "value"), plural(summary.withStratum, "training example"))
	}

	t.Report.Reweighed = summary.line(t.settings.BalanceBy)
	t.Report.ModelWarnings = append(t.Report.ModelWarnings, summary.warnings()...)
	return fractions, nil
}

// crossTable counts the rows of one set by stratum and class.
type crossTable struct {
	set   int
	cells map[cell]float64

	// The marginal totals include only rows that have a stratum.
	strata  map[string]float64
	classes map[int32]float64
	total   float64
}

func newCrossTable(members map[cell][]*rowOutline, set int) crossTable {
	t := crossTable{
		set:     set,
		cells:   map[cell]float64{},
		strata:  map[string]float64{},
		classes: map[int32]float64{},
	}

	for c, rows := range members {
		if c.set != set {
			continue
		}

		// Map order is random, and floating-point sums usually depend on the order. These sums are reproducible all the
		// same, because whole numbers are added exactly.
		n := float64(len(rows))
		t.cells[c] = n
		if c.stratum != "" {
			t.strata[c.stratum] += n
			t.classes[c.class] += n
			t.total += n
		}
	}
	return t
}

// fractions returns the fraction of the set's draws that each cell gets. It records in summary how strongly the rows of
// each cell are over- or undersampled.
//
// A cell is weighted by the size that it would have if stratum and class were independent: count(stratum) * count(class) /
// total (Kamiran and Calders 2012, "Data preprocessing techniques for classification without discrimination", algorithm 3).
// With balance: sampling, the weights are then scaled so that all classes are equally likely.
func (t crossTable) fractions(settings rowSettings, summary *reweighed) map[cell]float64 {
	isReplayed := t.set > 0 && settings.Datasets[t.set-1].Replay

	weights := map[cell]float64{}
	classWeights := map[int32]float64{}
	totalWeight := 0.0
	for _, c := range slices.SortedFunc(maps.Keys(t.cells), cell.compare) {
		rows := t.cells[c]
		weight := rows
		if c.stratum != "" {
			expected := t.strata[c.stratum] * t.classes[c.class] / t.total
			weight = summary.limit(c, settings.Labels[c.class], rows, expected)
		} else if !isReplayed {
			summary.missing += int(rows)
		}

		weights[c] = weight
		classWeights[c.class] += weight
		totalWeight += weight
	}

	fractions := map[cell]float64{}
	for c, weight := range weights {
		divisor := totalWeight
		if settings.Balance == "sampling" {
			divisor = classWeights[c.class] * float64(len(classWeights))
		}
		fractions[c] = weight / divisor
	}
	return fractions
}

// reweighed records the effect of balance_by for the report.
type reweighed struct {
	strata               map[string]bool
	withStratum, missing int       // rows with and without a stratum
	weights              []float64 // for each cell, its reweighted size divided by its actual size
	empty, tiny          []string  // cells with no rows and with too few, as "stratum/class"
}

// limit caps the reweighted size that is wanted for cell c, which has n rows, at maxRepeats*n, and returns the result.
// The model would memorize rows that are repeated more often. It also adds the cell to the statistics in r.
func (r *reweighed) limit(c cell, class string, n, wanted float64) float64 {
	if wanted > maxRepeats*n {
		wanted = maxRepeats * n
		r.tiny = append(r.tiny, c.stratum+"/"+class)
	}

	r.strata[c.stratum] = true
	r.withStratum += int(n)
	r.weights = append(r.weights, wanted/n)
	return wanted
}

func (r *reweighed) noteEmpty(t crossTable, labels []string) {
	classes := slices.Sorted(maps.Keys(t.classes))
	for _, stratum := range slices.Sorted(maps.Keys(t.strata)) {
		for _, class := range classes {
			if t.cells[cell{set: t.set, class: class, stratum: stratum}] == 0 {
				r.empty = append(r.empty, stratum+"/"+labels[class])
			}
		}
	}
}

func (r reweighed) line(column string) string {
	text := fmt.Sprintf("%s of %q; examples have weights from %.3g to %.3g",
		plural(len(r.strata), "subgroup"), column, slices.Min(r.weights), slices.Max(r.weights))
	if r.missing > 0 {
		text += "; " + plural(r.missing, "example") + " without a subgroup, with weight 1"
	}
	return text
}

func (r reweighed) warnings() (out []string) {
	if r.empty != nil {
		out = append(out,
			fmt.Sprintf("balance_by: there is no training example of %s (subgroup/class), "+
				"so the subgroup still predicts the class: add such examples", quoteNames(r.empty)))
	}
	if r.tiny != nil {
		out = append(out,
			fmt.Sprintf("balance_by: the examples of %s (subgroup/class) are too few, and get the largest weight, %d, "+
				"so the subgroup still predicts the class: add such examples", quoteNames(r.tiny), maxRepeats))
	}
	return out
}
