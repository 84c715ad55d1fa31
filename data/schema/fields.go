package schema

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"carillon/data/ordered"
	"carillon/data/records"
	"carillon/internal/wordlist"
	"carillon/job"
)

// namedField is a record field that the recipe assigns to a part of the example. For "field_system: persona", the
// key is keySystem and the field is "persona".
type namedField struct{ key, field string }

// fieldsOf returns pointers to the dataset's field_* and message_field_* settings, by recipe key.
func fieldsOf(d *job.Dataset) map[string]*string {
	return map[string]*string{
		keyNegative:       &d.FieldNegative,
		keySystem:         &d.FieldSystem,
		keyMessages:       &d.FieldMessages,
		keyRole:           &d.FieldRole,
		keyContent:        &d.FieldContent,
		keyTraining:       &d.FieldTraining,
		keyTrainingDetail: &d.FieldTrainingDetail,
		keyChosen:         &d.FieldChosen,
		keyRejected:       &d.FieldRejected,
	}
}

// namedFields returns the field_* and message_field_* settings that the dataset sets, sorted by recipe key.
func namedFields(d job.Dataset) (named []namedField) {
	fields := fieldsOf(&d)
	for _, key := range slices.Sorted(maps.Keys(fields)) {
		if *fields[key] != "" {
			named = append(named, namedField{key: key, field: *fields[key]})
		}
	}
	return named
}

// checkNamedFields returns an error if the recipe names a field that no record contains. It skips settings such as
// message_field_role, which name a field inside each chat message. datasetType.match checks those.
func checkNamedFields(named []namedField, rows []records.Record) error {
	for _, n := range named {
		if !isMessageKey(n.key) && !HasField(rows, n.field) {
			return fmt.Errorf("%s: no field %q; the fields are %s", recipeKey(n.key), n.field,
				wordlist.JoinBySimilarity(records.FieldNames(rows), n.field))
		}
	}
	return nil
}

// listFields lists the names of fields for an error, those most similar to wanted first.
func listFields(fields map[string]any, wanted string) string {
	return wordlist.JoinBySimilarity(records.FieldNames([]records.Record{{Fields: fields}}), wanted)
}

// isMessageKey reports whether a recipe key, such as message_field_role, names a field inside each chat message.
func isMessageKey(key string) bool { return strings.HasPrefix(key, "message_") }

// HasField reports whether any record contains the field.
func HasField(rows []records.Record, field string) bool {
	for _, r := range rows {
		if _, ok := records.LookUp(r.Fields, field); ok {
			return true
		}
	}
	return false
}

// fieldNamesFor returns the field names that a recipe key can refer to: the fields of the chat messages for a
// message_field_* key, and otherwise the fields of the records.
func fieldNamesFor(key string, s Schema, rows []records.Record) map[string]bool {
	if !isMessageKey(key) {
		return records.FieldNames(rows)
	}

	present := map[string]bool{}
	for _, r := range rows {
		value, _ := records.LookUp(r.Fields, s.fields[keyMessages])
		messages, _ := records.ListOf(value)
		for _, m := range messages {
			object, _ := m.(ordered.Object)
			for _, pair := range object {
				present[pair.Key] = true
			}
		}
	}
	return present
}
