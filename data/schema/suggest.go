package schema

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"carillon/data/records"
	"carillon/hub"
	"carillon/job"
)

// Suggest completes a data set with its type and, if the fields of its records do not have usual names,
// with the fields: the label is the first that has a usual name, or else the fewest different values, and the text is
// the longest of the others. others are fields that could be the label, too.
func Suggest(ctx context.Context, client hub.Client, d job.Dataset) (suggested job.Dataset, others []string, err error) {
	var first []records.Record
	for r, err := range records.Read(ctx, client, d) {
		if err != nil {
			return d, nil, records.InFile(d.Path, err)
		}
		if first = append(first, r); len(first) == GuessRecords {
			break
		}
	}
	named := namedFields(d)
	if err := checkNamedFields(named, first); err != nil {
		return d, nil, records.InFile(d.Path, err)
	}
	s, err := guessSchema(named, first)
	if err == nil {
		d.Type = s.typ
		return d, nil, nil
	}
	if d.FieldLabel == "" {
		if others = labelFields(first, d.FieldText); len(others) > 0 {
			d.FieldLabel, others = others[0], others[1:]
		}
	}
	if d.FieldText = cmp.Or(d.FieldText, textField(first, d.FieldLabel)); d.FieldLabel == "" || d.FieldText == "" {
		return d, nil, records.InFile(d.Path, err)
	}
	if d.Type, err = guessLabelType(d.FieldLabel, namedFields(d), first); err != nil {
		return d, nil, records.InFile(d.Path, err)
	}
	return d, others, nil
}

// The usual names of fields in tables of texts, the likeliest first.
var (
	usualLabels = []string{"label", "labels", "class", "category", "queue", "topic", "intent", "sentiment", "department", "rating", "stars"}
	usualTexts  = []string{"text", "body", "content", "message", "description", "review", "comment"}
)

// rankOf returns the place of a field's name in a list of usual ones, or its length.
func rankOf(name string, usual []string) int {
	if i := slices.Index(usual, strings.ToLower(name)); i >= 0 {
		return i
	}
	return len(usual)
}

// labelFields returns the fields that could be classes, the likeliest first: they have at least two values, and each five
// times on average. The excluded field is never one.
func labelFields(rows []records.Record, excluded string) (names []string) {
	counts := map[string]int{}
	for name := range records.FieldNames(rows) {
		values := map[string]bool{}
		for _, r := range rows {
			if class, ok := className(r.Fields[name]); ok && class != "" {
				values[class] = true
			}
		}
		if n := len(values); n >= 2 && n <= len(rows)/5 && name != excluded {
			counts[name] = n
		}
	}
	return slices.SortedFunc(maps.Keys(counts), func(a, b string) int {
		return cmp.Or(rankOf(a, usualLabels)-rankOf(b, usualLabels), counts[a]-counts[b], strings.Compare(a, b))
	})
}

// textField returns the field with a usual name, or else the longest one, but not the excluded field.
func textField(rows []records.Record, excluded string) string {
	names := slices.SortedFunc(maps.Keys(records.FieldNames(rows)), func(a, b string) int {
		return cmp.Or(rankOf(a, usualTexts)-rankOf(b, usualTexts), strings.Compare(a, b))
	})
	for _, name := range names {
		if name != excluded && rankOf(name, usualTexts) < len(usualTexts) {
			return name
		}
	}
	return longestField(rows, excluded)
}

// longestField returns the field with the longest texts, but not the excluded one.
func longestField(rows []records.Record, excluded string) (best string) {
	longest := 0
	for _, name := range slices.Sorted(maps.Keys(records.FieldNames(rows))) {
		length := 0
		for _, r := range rows {
			text, _ := r.Fields[name].(string)
			length += len(text)
		}
		if length > longest && name != excluded {
			best, longest = name, length
		}
	}
	return best
}
