package schema

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"carillon/internal/data/records"
	"carillon/internal/english"
	"carillon/job"
)

// Usual returns the type of records that have the layout of a format for language models, such as Alpaca's or a chat's,
// or "" if they have none. The names of the fields decide. It is an error if several types fit, or only one that is
// not supported.
func Usual(d job.Dataset, all []records.Record) (string, error) {
	if arePreferences(d, all) {
		return TypePreference, nil
	}
	var fits []Schema
	for _, t := range datasetTypes {
		isFormat := t.name != TypeText && t.name != TypeRetrieval && !t.uses(keyLabel) && !ComparesAnswers(t.name)
		if s, err := t.schema(d, all); err == nil && isFormat {
			fits = append(fits, s)
		}
	}
	fits = withoutType(fits, TypeInstruction) // alpaca has the same fields
	if indexOfType(fits, TypeMessages) >= 0 { // both fit if the recipe names the fields of messages; they mean the same
		fits = withoutType(fits, TypeShareGPT)
	}
	switch err := checkSupported(d, all); {
	case err != nil:
		return "", err
	case len(fits) == 0:
		return "", checkNamedFields(namedFields(d), all)
	case len(fits) == 1:
		return fits[0].typ, nil
	}
	return "", severalTypesError(fits, all)
}

// checkSupported returns an error for records with a field of an unsupported type, unless d says what to do with them.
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
		english.ListNames(records.FieldNames(all), ""), strings.Join(types, " or "))
}

// withoutType removes the schema of a type, if there are others.
func withoutType(fits []Schema, typ string) []Schema {
	if len(fits) < 2 {
		return fits
	}
	return slices.DeleteFunc(fits, func(s Schema) bool { return s.typ == typ })
}

func indexOfType(fits []Schema, typ string) int {
	return slices.IndexFunc(fits, func(s Schema) bool { return s.typ == typ })
}

// severalTypes names the first record of each type, if each record fits only one of the
// types. Otherwise it returns "".
func severalTypes(fits []Schema, first []records.Record) string {
	var at []string
	for _, s := range fits {
		i := slices.IndexFunc(first, func(r records.Record) bool {
			return !slices.ContainsFunc(fits, func(other Schema) bool { return (other.typ == s.typ) != other.hasFields(r) })
		})
		if i < 0 {
			return ""
		}
		at = append(at, fmt.Sprintf("%s at %s", s.typ, first[i].From))
	}
	return strings.Join(at, ", ")
}

// hasFields reports whether a row has all fields that the schema requires.
func (s Schema) hasFields(r records.Record) bool {
	t, _ := findType(s.typ) // a schema's type exists
	return !slices.ContainsFunc(t.fields, func(p typeField) bool {
		_, ok := records.LookUp(r.Fields, s.fields[p.key])
		return !ok && !p.optional && !isMessageKey(p.key)
	})
}
