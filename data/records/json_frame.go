package records

import (
	"fmt"
	"maps"
	"slices"

	"carillon/data/ordered"
)

// pandasHint tells the user how to make pandas write JSON that this package can read.
const pandasHint = `pandas writes that with to_json(orient="records")`

func dataFrameError(name string) error {
	return fmt.Errorf("%s: one object with a whole table: expected an object for each record; %s", name, pandasHint)
}

// isDataFrame reports whether an object is a whole table, as written by pandas' to_json with orient set to "split",
// "table", "columns" (the default) or "index".
func isDataFrame(fields map[string]any) bool {
	if _, hasRows := fields["data"].([]any); hasRows {
		return fields["columns"] != nil || fields["schema"] != nil
	}
	return areWhole(commonKeys(fields)) || isKeyedByID(fields)
}

// isKeyedByID reports whether an object has a record under each key, as in PubMedQA and pandas' orient "index". The
// keys count as IDs if they are whole numbers, or if there are too many of them to be field names.
func isKeyedByID(fields map[string]any) bool {
	const manyFields = 20

	inner := commonKeys(fields)
	if inner == nil || areWhole(inner) {
		return false
	}

	outer := slices.Collect(maps.Keys(fields))
	return areWhole(outer) || len(outer) > max(manyFields, len(inner))
}

// recordsByID returns the records of a document that is keyed by ID. The key becomes the record's field "id", unless
// the record already has such a field.
func recordsByID(f *File, document Record) rowReader {
	f.note(`the value of each key is a record, with the key in the column "id"`)

	q := &queue{}
	for _, pair := range document.object() {
		object := slices.Concat(ordered.Object{{Key: "id", Value: pair.Key}}, pair.Value.(ordered.Object))
		q.waiting = append(q.waiting, queued{record: recordOf(object, fmt.Sprintf("%s, key %q", f.Name, pair.Key))})
	}
	return q
}

// commonKeys returns the keys that all values of fields share. It returns nil unless all values are objects that share some.
func commonKeys(fields map[string]any) (common []string) {
	counts := map[string]int{}
	for _, value := range fields {
		object, _ := value.(ordered.Object)
		for key := range object.Map() {
			counts[key]++
			if counts[key] == len(fields) {
				common = append(common, key)
			}
		}
	}
	return common
}

func areWhole(keys []string) bool { return len(keys) > 0 && !slices.ContainsFunc(keys, notWhole) }
