package guess

import (
	"fmt"
	"slices"
	"strings"

	"carillon/data/ordered"
	"carillon/data/records"
	"carillon/data/schema"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/metrics"
)

const (
	manyTags = 200 // a column with more distinct items than this holds ordinary words, not tags
	minWords = 3   // the texts must average this many words, or the column is not taken for their tags
)

// findTagsOfTexts marks a column as Tags if it has one label for each word of another column. Unlike findTags, it handles
// words and labels that are written as strings instead of lists.
func (all columns) findTagsOfTexts(rows []records.Record) {
	for _, c := range all {
		if c.Kind == Tags || c.Kind == Words || c.nested || c.numbers == c.filled {
			continue
		}
		distinctTags := c.vocabulary(schema.SplitTags, manyTags)
		if distinctTags > manyTags {
			continue
		}

		tags := 0
		for _, r := range rows {
			tags += c.length(r, schema.SplitTags)
		}
		if tags < minWords*c.filled {
			continue
		}

		for _, words := range all {
			if !words.isText() && words.Kind != Words {
				continue
			}

			hasLargerVocabulary := words.vocabulary(strings.Fields, 2*distinctTags) > 2*distinctTags
			if hasLargerVocabulary && c.hasTagsFor(words, rows) {
				c.Kind = Tags
				words.tagged = true
			}
		}
	}
}

// vocabulary counts the distinct items in the column's lists. If the values are texts, it splits them into items,
// and stops counting once the limit is exceeded.
func (c *Column) vocabulary(split func(string) []string, limit int) int {
	if 2*c.lists > c.filled {
		return len(c.items)
	}

	seen := map[string]bool{}
	for cell := range c.counts {
		for _, item := range split(cell) {
			seen[item] = true
		}
		if len(seen) > limit {
			break
		}
	}
	return len(seen)
}

// hasTagsFor reports whether, in nearly all records, c has as many tags as the other column has words.
func (c *Column) hasTagsFor(words *Column, rows []records.Record) bool {
	allowed := int((1 - mostly) * float64(c.filled))

	for _, r := range rows {
		n := c.length(r, schema.SplitTags)
		if n > 0 && n != words.length(r, strings.Fields) {
			allowed--
			if allowed < 0 {
				return false
			}
		}
	}
	return true
}

// length counts the items of the column's value in r. A value that is not a list is split first.
func (c *Column) length(r records.Record, split func(string) []string) int {
	value, _ := records.LookUp(r.Fields, c.Name)
	if items, ok := schema.ListIn(value); ok {
		return len(items)
	}
	return len(split(c.cell(r)))
}

const expectedTaggedWords = `expected a record for each sentence, with its words and a label for each, such as {"tokens": ` +
	`["Ask", "Mira"], "ner_tags": ["O", "B-PER"]}, or a CoNLL file, which has an empty line after each sentence and no header`

// checkEntities returns an error for named-entity data in an unsupported layout: one word per record, or character
// offsets. Without this check, the data would silently be trained as a different task.
func (t *table) checkEntities(d job.Dataset) error {
	output := d.Output
	isOtherType := d.Type != "" && d.Type != schema.TypeTokenCls
	isOtherTask := t.Task != "" && t.Task != tasks.TokenCls
	if isOtherType || isOtherTask {
		return nil
	}

	hasOtherTarget := slices.ContainsFunc(t.columns, func(c *Column) bool {
		return c.Kind == Tags || (c.isTarget() && c.hinted(label|target) && !c.hasEntityTags())
	})

	for _, c := range t.columns {
		mayBeOutput := output == c.Name || (output == "" && !hasOtherTarget)
		if !mayBeOutput {
			continue
		}

		switch {
		case c.hasEntityTags():
			return fmt.Errorf("column %q has the labels of named entities, but each record has only one: %s (type: "+
				"%s classifies each word without its sentence)", c.Name, expectedTaggedWords, schema.TypeClassification)
		case c.spans && (c.hinted(label|entities) || c.Name == "spans" || c.Name == output):
			return fmt.Errorf("column %q has the starts and ends of named entities, as doccano and spaCy write them: "+
				"%s (set type to learn something else)", c.Name, expectedTaggedWords)
		}
	}
	return nil
}

// hasEntityTags reports whether the values are O, B-PER and the like.
func (c *Column) hasEntityTags() bool {
	return c.counts["O"] > 0 && len(c.counts) > 1 && c.fraction(metrics.IsEntityTag) >= mostly
}

// isSpan reports whether an item is a labeled span of a text: a list such as [0, 6, "PER"], or an object with offsets.
func isSpan(item any) bool {
	if object, ok := item.(ordered.Object); ok {
		fields := object.Map()
		return (fields["start"] != nil && fields["end"] != nil) || fields["start_offset"] != nil || fields["span"] != nil
	}

	parts, _ := item.([]any)
	if len(parts) != 3 {
		return false
	}

	_, startIsText := parts[0].(string)
	_, lastIsText := parts[2].(string)
	return !startIsText && lastIsText
}
