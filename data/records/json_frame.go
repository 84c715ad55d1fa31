package records

import (
	"fmt"
	"maps"
	"slices"

	"carillon/internal/jinja"
)

// pandasHint says how pandas writes JSON that has records.
const pandasHint = `pandas writes that with to_json(orient="records")`

func dataFrameError(name string) error {
	return fmt.Errorf("%s: one object with a whole table: expected an object for each record; %s", name, pandasHint)
}

// isDataFrame reports whether an object is a whole table, as pandas writes it with the orient split, table, columns
// (its default) or index.
func isDataFrame(fields map[string]any) bool {
	if _, hasRows := fields["data"].([]any); hasRows {
		return fields["columns"] != nil || fields["schema"] != nil
	}
	var inner []string
	for _, value := range fields {
		object, _ := value.(jinja.Dict)
		keys := slices.Sorted(maps.Keys(object.Map()))
		if len(keys) == 0 || inner != nil && !slices.Equal(keys, inner) {
			return false
		}
		inner = keys
	}
	areRowNumbers := func(keys []string) bool { return len(keys) > 0 && !slices.ContainsFunc(keys, notWhole) }
	return areRowNumbers(inner) || areRowNumbers(slices.Collect(maps.Keys(fields)))
}
