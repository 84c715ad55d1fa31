package data

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"carillon/job"
	"carillon/job/recipe"
	"carillon/shard"
)

// This file mixes datasets by weight. Each example belongs to a numbered set (schema.Example.Set): set i+1 is datasets[i]
// if that dataset has a weight, and set 0 combines all unweighted datasets. The rows of a set are divided into one or
// more pools (shard.Pool), and an epoch draws a fixed number of rows from each pool.

// Part describes the contribution to an epoch of one weighted dataset, or of all unweighted datasets together.
type Part struct {
	Name     string  `json:"name"` // paths of the datasets
	Replayed bool    `json:"replayed"`
	Rows     int     `json:"rows"`           // training rows
	Draws    int     `json:"rows_per_epoch"` // rows drawn per epoch
	Trained  float64 `json:"trained_tokens"` // tokens with loss per epoch

	// The remaining fields are set only for a replayed dataset. For other datasets, these counts are part of the Report.
	Cut     int `json:"truncated"`
	Dropped int `json:"dropped"`           // unusable, or too long even to be truncated
	Overlap int `json:"validation_inputs"` // dropped for sharing an input, split key or date with the validation set
}

// cell is a combination of set, class and balance_by value (stratum). The rows of a cell form one pool. The class and the
// stratum are zero unless the recipe balances by them.
type cell struct {
	set     int // i+1 for a weighted datasets[i], or 0 for the unweighted datasets
	class   int32
	stratum string
}

func (a cell) compare(b cell) int {
	return cmp.Or(cmp.Compare(a.set, b.set), cmp.Compare(a.stratum, b.stratum), cmp.Compare(a.class, b.class))
}

// setSizes counts the training examples by their Set.
func setSizes(keys job.Data, examples exampleSet) []int {
	sizes := make([]int, len(keys.Datasets)+1)
	for _, x := range examples {
		if !x.Validation {
			sizes[x.Set]++
		}
	}
	return sizes
}

// drawsOfSets returns how many rows an epoch draws from each set, given the sizes of the sets.
//
// An epoch is one pass over set 0, the unweighted data, and the other sets are scaled to match: with 900 unweighted rows,
// a dataset that should make up 0.1 of the epoch gets 100 draws. If every dataset has a weight, set 0 is empty. The scale
// is then chosen so that the datasets without replay: true together get as many draws as they have rows.
func drawsOfSets(keys job.Data, sizes []int) []float64 {
	fractions := keys.Fractions()

	// These rows set the scale: they get one draw each, and make up baseFraction of the epoch.
	baseRows := sizes[0]
	baseFraction := fractions[0]
	if allAreWeighted := fractions[0] == 0; allAreWeighted {
		for i, d := range keys.Datasets {
			if !d.Replay {
				baseRows += sizes[i+1]
				baseFraction += fractions[i+1]
			}
		}
	}

	draws := make([]float64, len(fractions))
	for set, fraction := range fractions {
		draws[set] = float64(baseRows) * (fraction / baseFraction)
	}
	return draws
}

// taskExamples returns the number of examples in an epoch, excluding replayed examples.
func (c *Corpus) taskExamples(keys job.Data) int {
	sum := 0.0
	for set, draws := range drawsOfSets(keys, setSizes(keys, c.examples)) {
		if set == 0 || !keys.Datasets[set-1].Replay {
			sum += draws
		}
	}
	return int(math.Round(sum))
}

// mix adds the replayed rows, and divides all training rows into pools. It does nothing if the recipe samples uniformly.
func (t *Tokenized) mix(ctx context.Context, c *Corpus) error {
	if !t.settings.HasWeights() && t.settings.BalanceBy == "" {
		return nil
	}

	parts := newParts(t.settings.Data)
	for i, d := range t.settings.Datasets {
		if !d.Replay {
			continue
		}

		rows, r, err := c.replayRows(ctx, t.settings, i+1, t.tok)
		if err != nil {
			return err
		}

		t.Report.GroupRows = max(t.Report.GroupRows, r.GroupRows)
		t.addReplayed(rows, r, &parts[i+1])
	}

	return t.makePools(parts)
}

// newParts returns a Part without counts for each set, indexed by the set's number.
func newParts(keys job.Data) []Part {
	parts := make([]Part, 1)
	var unweighted []string
	for _, d := range keys.Datasets {
		parts = append(parts, Part{Name: d.Path, Replayed: d.Replay})
		if d.Fraction() == 0 {
			unweighted = append(unweighted, d.Path)
		}
	}

	parts[0].Name = strings.Join(unweighted, ", ")
	return parts
}

func (t *Tokenized) addReplayed(rows *rowSet, r Report, part *Part) {
	t.add(rows)
	part.Cut = r.Truncated
	part.Dropped = r.Dropped + r.Unusable
	part.Overlap = r.Overlap

	for _, text := range r.ModelWarnings {
		t.Report.ModelWarnings = append(t.Report.ModelWarnings, part.Name+": "+text)
	}
}

// makePools creates a pool for each cell, and computes its draws per epoch. It fills in parts, and stores them in the report.
func (t *Tokenized) makePools(parts []Part) error {
	members := t.cells()
	sizes := make([]int, len(parts))
	for c, rows := range members {
		sizes[c.set] += len(rows)
	}

	for set, fraction := range t.settings.Fractions() {
		if fraction > 0 && sizes[set] == 0 {
			return fmt.Errorf("%s: %w to fill its fraction of %.4g: all are dropped or in the validation set",
				parts[set].Name, errEmpty, fraction)
		}
	}

	weights, err := t.weigh(members)
	if err != nil {
		return err
	}

	draws := drawsOfSets(t.settings.Data, sizes)
	for _, c := range slices.SortedFunc(maps.Keys(members), cell.compare) {
		n := max(1, int(math.Round(draws[c.set]*weights[c])))
		t.addPool(members[c], n, &parts[c.set])
	}

	t.Report.Parts = slices.DeleteFunc(parts, func(p Part) bool { return p.Rows == 0 })
	return nil
}

// cells returns the training rows of each cell.
func (t *Tokenized) cells() map[cell][]*rowOutline {
	members := map[cell][]*rowOutline{}
	for i := range t.outlines {
		row := &t.outlines[i]
		if row.Validation {
			continue
		}

		c := cell{set: int(row.Set), stratum: row.Stratum}
		if t.settings.Balance == "sampling" || t.settings.BalanceBy != "" {
			c.class = row.Class
		}
		members[c] = append(members[c], row)
	}
	return members
}

func (t *Tokenized) addPool(rows []*rowOutline, draws int, part *Part) {
	trained := 0
	for _, row := range rows {
		row.Pool = int32(len(t.pools))
		trained += int(row.Trained)
	}

	t.pools = append(t.pools, shard.Pool{Examples: len(rows), Draws: draws})
	part.Rows += len(rows)
	part.Draws += draws
	part.Trained += float64(trained) * float64(draws) / float64(len(rows))
}

// EpochRows returns the number of rows in an epoch. It equals Train unless rows are sampled by weight.
func (r Report) EpochRows() (n int) {
	for _, p := range r.Parts {
		n += p.Draws
	}
	return cmp.Or(n, r.Train)
}

// Epoch returns the size of an epoch. Replayed and weighted rows are assumed to have the mean length of the training rows.
func (t *Tokenized) Epoch() recipe.Rows {
	r := t.Report
	return recipe.Rows{Count: r.EpochRows(), Tokens: int(float64(r.Tokens) * float64(r.EpochRows()) / float64(r.Train))}
}

// mixLines returns the report's line for each of the Parts. A language model's loss is a mean over tokens, so a part with
// long rows has more influence than its share of the rows suggests. The lines therefore also give its share of the tokens.
func (r Report) mixLines() (lines []reportLine) {
	if len(r.Parts) < 2 {
		return nil
	}

	trained := 0.0
	for _, p := range r.Parts {
		trained += p.Trained
	}

	for _, p := range r.Parts {
		text := fmt.Sprintf("%s: %s drawn from %s, %s of all",
			p.Name, plural(p.Draws, "row"), plural(p.Rows, "row"), percent(p.Draws, r.EpochRows()))
		if !r.Task.HasHead() {
			text += fmt.Sprintf(", %.1f %% of the tokens with loss", 100*p.Trained/trained)
		}

		facts := []string{
			text,
			countedIfAny(p.Cut, "example", "truncated"),
			countedIfAny(p.Dropped, "example", "too long or unusable, dropped"),
			countedIfAny(p.Overlap, "example", "with an input, group or date of the validation set, dropped"),
		}
		facts = slices.DeleteFunc(facts, func(s string) bool { return s == "" })
		lines = append(lines, reportLine{name: "each epoch", text: strings.Join(facts, "; ")})
	}
	return lines
}

// maxRepeats is how often an epoch may draw a row before the model is likely to memorize it.
const maxRepeats = 10

// mixWarnings warns of datasets that are too small for their weights.
func (r Report) mixWarnings() (out []string) {
	for _, p := range r.Parts {
		if p.Draws > maxRepeats*p.Rows {
			out = append(out,
				fmt.Sprintf("each epoch repeats the %s of %s %d times, so the model may memorize them: "+
					"lower the weight, or add examples", plural(p.Rows, "row"), p.Name, p.Draws/p.Rows))
		}
	}
	return out
}
