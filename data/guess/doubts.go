package guess

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"carillon/data/records"
	"carillon/data/schema"
	"carillon/job"
	"carillon/job/tasks"
)

// doubts returns warnings about guesses that may not be what the user meant. It takes the dataset's settings twice:
// as given in the recipe, and as resolved by guessing.
func (t *table) doubts(given, resolved job.Dataset) []string {
	inputs := t.columns.where(hasRole(Input))
	outputs := t.columns.where(hasRole(Output))
	if resolved.Type == schema.TypeText && given.Type == "" && t.Like == nil {
		return t.unusedListDoubts()
	}
	if len(outputs) == 0 || t.Like != nil {
		return nil
	}

	return slices.Concat(
		t.outputDoubts(given, resolved, inputs, outputs[0]),
		t.promptDoubts(resolved),
		t.unusedColumnDoubts(given, resolved, inputs),
		t.conflictDoubts(resolved, inputs, outputs),
	)
}

// outputDoubts warns if the output may be the wrong column, or if its values may be misread.
func (t *table) outputDoubts(given, resolved job.Dataset, inputs columns, output *Column) (warnings []string) {
	// A few distinct integers are guessed to be classes, but may be quantities. Warn if the column has a name such as
	// "rating", or if it could be the similarity of two input texts, on a scale such as 0 to 5. The scale must reach
	// at least 3, because entailment datasets also have two texts, and their labels 0, 1 and 2 really are classes.
	lowest, highest, _ := output.span()
	isScoreRange := lowest >= 0 && highest >= 3 && highest <= 10
	mayScorePairs := len(inputs) == 2 && !slices.ContainsFunc(inputs, withHint(heading)) && isScoreRange
	mayBeAmounts := (output.hinted(amount) || mayScorePairs) && output.numbers > 0 && len(output.values) > 2
	typeIsGuessed := given.Type == "" && t.Task == ""
	if typeIsGuessed && resolved.Type == schema.TypeClassification && mayBeAmounts {
		warnings = append(warnings,
			fmt.Sprintf("the numbers in %q are treated as classes, which have no order; to predict them as numbers, set type: %s",
				output.Name, schema.TypeRegression))
	}

	if given.Output == "" && !output.hinted(label|target|answer) {
		for _, sparse := range t.free().where((*Column).isSparseLabel) {
			warnings = append(warnings, fmt.Sprintf("the output is %q, because %q has a value in only %d of %d records; "+
				"to train on these, set output: %[2]s", output.Name, sparse.Name, sparse.filled, len(t.records)))
		}
	}

	// If the user has forgotten the labels, a column of senders or authors may be the only one that looks like classes.
	if given.Output == "" && output.looksLikeMetadata() {
		warnings = append(warnings, fmt.Sprintf("the model will learn to predict %q, which does not look like a label; "+
			"add a column of labels, or confirm it with output: %[1]s", output.Name))
	}

	// "-" and "?" often stand for a missing label, but are read as classes. Warn, unless "+" occurs too, which shows
	// that the symbols are real labels.
	for _, mark := range []string{"-", "?"} {
		if resolved.Type == schema.TypeClassification && output.counts[mark] > 0 && output.counts["+"] == 0 {
			warnings = append(warnings,
				fmt.Sprintf("%q in %q is treated as a class; if it means that a record has no label, make it empty", mark, output.Name))
		}
	}
	return warnings
}

// promptDoubts warns if the prompts in training would differ from those in a chat, or would not show where the answer starts.
func (t *table) promptDoubts(resolved job.Dataset) (warnings []string) {
	if resolved.Type == schema.TypeAlpaca && t.Base == tasks.ChatModel {
		warnings = append(warnings, fmt.Sprintf("type %s trains in Alpaca's prompt, but a chat with this model uses its chat template; "+
			"to train in that, set type: %s", schema.TypeAlpaca, schema.TypeInstruction))
	}

	isDecoder := t.Base == tasks.Decoder || t.Base == tasks.ChatModel
	if isDecoder && resolved.Type == schema.TypeSeq2Seq && resolved.Template == "" {
		s, _ := schema.New(resolved, t.records) // Read has checked that the type fits.
		named := s.Dataset(resolved)
		inputs := strings.Join(named.Input, ",")
		warnings = append(warnings, fmt.Sprintf("with type %s, a decoder cannot see where a source ends and its target begins; "+
			"set type: %s, input: %s and output: %s", schema.TypeSeq2Seq, generativeType[t.Base], inputs, named.Output))
	}

	combinesInputs := resolved.Type == schema.TypeInstruction && len(resolved.Input) > 1
	if i := slices.Index(resolved.Input, "system_prompt"); i >= 0 && combinesInputs {
		others := slices.Delete(slices.Clone(resolved.Input), i, i+1)
		warnings = append(warnings, fmt.Sprintf("%q is a part of the user's message; to make it the system message, "+
			"set input: %s and field_system: %[1]s", resolved.Input[i], strings.Join(others, ",")))
	}
	return warnings
}

func (t *table) unusedListDoubts() []string {
	lists := t.columns.where(func(c *Column) bool { return c.Role == NotUsed && c.nested && 2*c.lists > len(t.records) })
	if len(lists) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("the nested lists in %q are not used; if they hold the examples, write a record for each item",
		lists.names())}
}

// unusedColumnDoubts warns of unused columns that the model should perhaps read.
func (t *table) unusedColumnDoubts(given, resolved job.Dataset, inputs columns) (warnings []string) {
	if given.Output != resolved.Output {
		warnings = t.unusedListDoubts()
	}

	if texts := t.unusedTexts(inputs); len(texts) > 0 {
		inputIsGuessed := given.InputColumns() == nil && (resolved.Input != nil || schema.ComparesAnswers(resolved.Type))
		if inputIsGuessed {
			warnings = append(warnings,
				fmt.Sprintf("the texts in %q are not used; if new records have them too, and the model should read them, "+
					"add them to input", texts.names()))
		}
		if resolved.Type == schema.TypeRetrieval && resolved.Input == nil {
			warnings = append(warnings,
				fmt.Sprintf("the texts in %q are not used; if they are negatives, set field_negative", texts.names()))
		}
	}
	return warnings
}

// conflictDoubts warns of records with the same input but different outputs, which suggest that an input column is missing.
func (t *table) conflictDoubts(resolved job.Dataset, inputs, outputs columns) (warnings []string) {
	// In a task with one correct output, such as classification, warn if over a fifth of the records conflict. A prompt can
	// have many valid answers, so for other tasks warn only if over half of the records conflict and some column is unused.
	conflicts := t.countConflicts(inputs, outputs)
	hasOneAnswer := !generates(resolved.Type) && !schema.ComparesAnswers(resolved.Type)
	hasUnused := len(t.columns.where(hasRole(NotUsed))) > 0
	if (hasOneAnswer && 5*conflicts > len(t.records)) || (hasUnused && 2*conflicts > len(t.records)) {
		warnings = append(warnings,
			fmt.Sprintf("%d of %d records have the same input as another, but a different output; the input %q may lack a column",
				conflicts, len(t.records), inputs.names()))
	}
	return warnings
}

// address matches an email address or a URL.
var address = regexp.MustCompile(`^(\S+@\S+\.\w+|https?://\S+)$`)

// looksLikeMetadata reports whether the column is named like metadata, such as "author", or holds only addresses.
func (c *Column) looksLikeMetadata() bool {
	if c.hinted(label | target | answer) {
		return false
	}
	if c.hinted(metadata) {
		return true
	}

	for value := range c.counts {
		if !address.MatchString(value) {
			return false
		}
	}
	return len(c.counts) > 0
}

func hasRole(role Role) func(*Column) bool { return func(c *Column) bool { return c.Role == role } }

// unusedTexts returns the unused text columns, except for metadata, sparse columns and those derived from an input.
func (t *table) unusedTexts(inputs columns) columns {
	return t.columns.where(func(c *Column) bool {
		hasTexts := c.isText() || (c.Kind == List && !c.hinted(answer))
		isMetadata := c.hinted(metadata) && c.meanWords() <= classWords
		isSparse := 2*c.filled <= len(t.records)
		return c.Role == NotUsed && hasTexts && !isMetadata && !isSparse && !slices.ContainsFunc(inputs, c.isNamedAfter)
	})
}

// countConflicts counts the records whose output differs from the most common output for the same input. It returns 0
// if there are too few records to judge, or if an input column holds lists.
func (t *table) countConflicts(inputs, outputs columns) int {
	holdsLists := func(c *Column) bool { return len(c.counts) == 0 }
	if len(t.records) < 5*minEvidence || slices.ContainsFunc(inputs, holdsLists) {
		return 0
	}

	counts := map[[2]uint64]int{} // number of records for each pair of input hash and output hash
	majority := map[uint64]int{}  // for each input hash, the count of its most common output
	for _, r := range t.records {
		input := inputs.hash(r)
		pair := [2]uint64{input, outputs.hash(r)}
		counts[pair]++
		majority[input] = max(majority[input], counts[pair])
	}

	agreeing := 0
	for _, count := range majority {
		agreeing += count
	}
	return len(t.records) - agreeing
}

// hash returns the hash of a record's values in the columns.
func (all columns) hash(r records.Record) uint64 {
	var cells strings.Builder
	for _, c := range all {
		cells.WriteString(c.cell(r) + "\x00")
	}
	return xxh3.HashString(cells.String())
}
