package schema

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"carillon/data/records"
	"carillon/internal/wordlist"
	"carillon/job"
)

// Usual recognizes a well-known format for language models, such as Alpaca or ShareGPT, by the records' field names.
// It returns the record type, or "" if no format matches. It returns an error if several formats match, or if the
// format is not supported.
func Usual(d job.Dataset, all []records.Record) (string, error) {
	if arePreferences(d, all) {
		return TypePreference, nil
	}

	if err := checkSupported(d, all); err != nil {
		return "", err
	}

	var fits []Schema
	for _, t := range datasetTypes {
		isForOtherTask := t.name == TypeRetrieval || t.uses(keyLabel) || ComparesAnswers(t.name)
		if t.name == TypeText || isForOtherTask {
			continue
		}
		if s, err := t.schema(d, all); err == nil {
			fits = append(fits, s)
		}
	}

	// The types "instruction" and "alpaca" have the same fields, so keep only "alpaca".
	fits = withoutType(fits, TypeInstruction)

	// If the recipe names the role and content fields, the types "messages" and "sharegpt" both fit. They are then
	// equivalent, so keep only "messages".
	if indexOfType(fits, TypeMessages) >= 0 {
		fits = withoutType(fits, TypeShareGPT)
	}

	switch len(fits) {
	case 0:
		return "", checkNamedFields(namedFields(d), all)
	case 1:
		return fits[0].typ, nil
	}
	return "", severalTypesError(fits, all)
}

// checkSupported returns an error if a field, such as segments, shows that the records are in an unsupported format.
// It skips the check if the recipe has a field_* or message_field_* setting.
func checkSupported(d job.Dataset, all []records.Record) error {
	if namedFields(d) != nil {
		return nil
	}

	for _, name := range slices.Sorted(maps.Keys(records.FieldNames(all))) {
		if what, ok := unsupportedTypes[name]; ok {
			return fmt.Errorf("records with the field %q are not supported (%s): name input and output to train on them as one of %s",
				name, what, typeNames())
		}
	}
	return nil
}

func severalTypesError(fits []Schema, all []records.Record) error {
	if at := severalTypes(fits, all); at != "" {
		return fmt.Errorf("records of several types: %s; expected one type per dataset: "+
			"use separate files, or set type, and on_bad_row: skip to drop the others", at)
	}

	var types []string
	for _, s := range fits {
		types = append(types, s.typ)
	}
	return fmt.Errorf("records with the fields %s may be of type %s: set the dataset's type",
		wordlist.JoinBySimilarity(records.FieldNames(all), ""), strings.Join(types, " or "))
}

// withoutType removes the schema of the given type, unless it is the only schema.
func withoutType(fits []Schema, typ string) []Schema {
	if len(fits) < 2 {
		return fits
	}
	return slices.DeleteFunc(fits, func(s Schema) bool { return s.typ == typ })
}

func indexOfType(fits []Schema, typ string) int {
	return slices.IndexFunc(fits, func(s Schema) bool { return s.typ == typ })
}

// severalTypes looks for evidence that a dataset mixes record types. For each schema, it names the type and the location
// of the first record that fits only that schema. It returns "" if some schema has no such record.
func severalTypes(fits []Schema, rows []records.Record) string {
	var at []string
	for _, s := range fits {
		i := slices.IndexFunc(rows, func(r records.Record) bool {
			fitsOther := func(other Schema) bool { return other.typ != s.typ && other.hasFields(r) }
			return s.hasFields(r) && !slices.ContainsFunc(fits, fitsOther)
		})
		if i < 0 {
			return ""
		}

		at = append(at, fmt.Sprintf("%s at %s", s.typ, rows[i].From))
	}

	return strings.Join(at, ", ")
}

// hasFields reports whether a record contains all fields that the schema requires.
func (s Schema) hasFields(r records.Record) bool {
	for _, part := range s.datasetType().fields {
		if part.optional || isMessageKey(part.key) {
			continue
		}
		if _, ok := records.LookUp(r.Fields, s.fields[part.key]); !ok {
			return false
		}
	}
	return true
}
