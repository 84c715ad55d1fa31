package data

import (
	"context"
	"testing"

	"carillon/data/schema"
	"carillon/job/tasks"
	"carillon/shard"
)

// setOf returns a set of examples that are in memory instead of on disk.
func setOf(examples ...schema.Example) exampleSet {
	from := &origin{read: func(i int) (schema.Example, error) { return examples[i], nil }}

	var set exampleSet
	for i, x := range examples {
		e := newEntry(x)
		e.origin = from
		e.Record = i
		set = append(set, e)
	}

	if err := set.addHashes(context.Background()); err != nil {
		panic(err)
	}
	return set
}

func corpusOf(examples ...schema.Example) *Corpus { return &Corpus{examples: setOf(examples...)} }

// whole reads the examples of a set.
func whole(s exampleSet) []schema.Example { return must(s.load(context.Background())) }

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// splitExamples applies splitAtRandom to examples that are in memory.
func splitExamples(examples []schema.Example, size float64, seed uint64) error {
	set := setOf(examples...)
	err := splitAtRandom(set, size, seed)
	for i, e := range set {
		examples[i].Validation = e.Validation
	}
	return err
}

func countValidation(examples []schema.Example) int { return setOf(examples...).countValidation() }

// readWhole returns the examples of all datasets, before the validation split.
func readWhole(ctx context.Context, settings ReadSettings, base tasks.Base, env Env) ([]schema.Example, Report, error) {
	set, report, err := readAll(ctx, settings, base, env)
	return whole(set), Report{ReadReport: report}, err
}

// allRows returns the rows of a set, or nil for a nil set.
func allRows(t *testing.T, set *rowSet) (rows []shard.Example) {
	if set == nil {
		return nil
	}

	err := set.each(t.Context(), "", func(row shardRow) error {
		rows = append(rows, row.Example)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return rows
}
