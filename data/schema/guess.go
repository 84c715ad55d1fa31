package schema

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"carillon/data/records"
)

// manyClasses is the number of different whole numbers from which the recipe must say
// whether labels are classes.
const manyClasses = 100

// guessSchema returns the only schema that fits the first rows. Type text fits many rows,
// so it counts only if nothing else fits.
func guessSchema(named []namedField, first []records.Record) (Schema, error) {
	var fits []Schema
	for _, f := range datasetTypes {
		if s, err := f.match(named, first); err == nil && !f.looksLikeClassification(named) {
			s.guessed = true
			fits = append(fits, s)
		}
	}
	fits = withoutType(withoutType(fits, TypeText), TypeInstruction) // alpaca has the same fields
	if indexOfType(fits, TypeMessages) >= 0 {                        // both fit if the recipe names the fields of messages; they mean the same
		fits = withoutType(fits, TypeShareGPT)
	}
	if i := indexOfType(fits, TypeClassification); i >= 0 {
		typ, err := guessLabelType(fits[i].fields[keyLabel], named, first)
		if err != nil {
			return Schema{}, err
		}
		fits = withoutType(fits, map[string]string{TypeClassification: TypeRegression, TypeRegression: TypeClassification}[typ])
	}
	if len(fits) == 1 {
		return fits[0], nil
	}
	return Schema{}, guessError(fits, first)
}

// looksLikeClassification reports whether the names of the fields cannot tell the type from classification.
func (t datasetType) looksLikeClassification(named []namedField) bool {
	return t.name == TypeMultiLabel || t.name == TypeTokenCls && len(named) > 0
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

// guessLabelType decides between classification and regression. Labels are numbers to
// predict if all are numbers and one is a fraction; otherwise they are classes.
func guessLabelType(field string, named []namedField, first []records.Record) (string, error) {
	numbers, names, fraction := map[float64]bool{}, 0, false
	for _, r := range first {
		value, _ := records.LookUp(r.Fields, field)
		number, ok := r.Number(field)
		if !ok {
			if !records.Missing(value) {
				names++
			}
			continue
		}
		numbers[number] = true
		fraction = fraction || number != math.Trunc(number)
	}
	switch {
	case names > 0 && field == "target" && !slices.Contains(named, namedField{keyLabel, field}):
		return "", fmt.Errorf("field %q may be a class or an answer: set type: %s, or type: %s with field_source and field_target", field, TypeClassification, TypeSeq2Seq)
	case names == 0 && fraction:
		return TypeRegression, nil
	case names == 0 && len(numbers) > manyClasses:
		return "", fmt.Errorf("field %q has %d different whole numbers, which may be classes or not: set type: %s or type: %s", field, len(numbers), TypeClassification, TypeRegression)
	}
	return TypeClassification, nil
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

// guessError says why the type cannot be guessed, and what to write.
func guessError(fits []Schema, first []records.Record) error {
	present := records.FieldNames(first)
	if at := severalTypes(fits, first); at != "" {
		return fmt.Errorf("records of several types: %s; want one type per data set: use separate files, or set type, and on_bad_row: skip to drop the others", at)
	}
	if len(fits) > 1 {
		var types []string
		for _, s := range fits {
			types = append(types, s.typ)
		}
		return fmt.Errorf("records with the fields %s may be of type %s: set the data set's type", records.ListNames(present, ""), strings.Join(types, " or "))
	}
	for _, name := range slices.Sorted(maps.Keys(present)) {
		if what, ok := unsupportedTypes[name]; ok {
			return fmt.Errorf("records with the field %q are not supported (%s): want one of %s", name, what, typeNames())
		}
	}
	return fmt.Errorf("cannot guess the type of records with the fields %s: set type to one of %s, and name the fields with its field_ keys", records.ListNames(present, "text"), typeNames())
}

// GuessRecords is the maximum number of records that the type is guessed from. Many are
// needed to distinguish class ids from numbers to predict.
const GuessRecords = 1000
