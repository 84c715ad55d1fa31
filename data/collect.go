package data

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unique"

	"carillon/data/cache"
	"carillon/data/guess"
	"carillon/data/records"
	"carillon/data/schema"
	"carillon/job"
)

// maxBadRowErrors is the number of bad records whose errors a report shows. Further bad records are only counted.
const maxBadRowErrors = 3

// collector turns the records of one dataset into examples.
type collector struct {
	*datasetFiles
	rules   exampleRules
	splitBy *guess.Column // the split_by column, or nil
	source  Source
}

// exampleRules say how a record becomes an example.
type exampleRules struct {
	schema      schema.Schema
	skipBadRows bool // count bad records and continue
	splitBy     string
	needsKey    bool // a record without a value in the splitBy column is bad
	byQuery     bool // without a split key, the example's text is its key
	balanceBy   string
	marks       []schema.RecordMark // the unused columns that may say how much a record counts
}

// collected holds the examples of a dataset, and what was left out.
type collected struct {
	Examples     exampleSet
	Bad          []int // indexes of the stored records that are malformed
	Incomplete   []int // and of those that lack a value
	BadRowErrors []string
	Tally        tally
}

// readDataset reads one dataset. A dataset without examples is an error.
func readDataset(ctx context.Context, d recipeDataset, settings ReadSettings, o guess.Options, env Env) (exampleSet, Source, error) {
	rules := exampleRules{
		skipBadRows: settings.OnBadRow == "skip",
		splitBy:     settings.SplitBy,
		needsKey:    o.SplitBy != "",
		byQuery:     encoders[settings.TaskType].byQuery,
		balanceBy:   settings.BalanceBy,
	}

	files, err := readFiles(ctx, d.Dataset, rules.skipBadRows, orQuiet(env))
	if err != nil {
		return nil, Source{}, err
	}
	defer files.files.Close()

	c := &collector{datasetFiles: files, rules: rules}
	if err := c.findSchema(ctx, settings.Labels, o); err != nil {
		return nil, c.source, err
	}

	if settings.checksMarks && !d.validation {
		c.rules.marks = c.unusedMarks()
	}

	// A resumed job reads the same files with the settings that have now been filled in.
	if filledIn := c.source.Reading.Dataset; filledIn.Type != "" {
		c.cache.Alias(c.key("records", filledIn), c.list)
	}

	found, err := cache.Value(c.cache, cache.KeyOf("examples", c.stored.Hash(), c.rules, c.selection()), func() (collected, error) {
		return c.collect(ctx)
	})
	if err != nil {
		return nil, c.source, err
	}

	if err := c.warnOfLostClasses(ctx); err != nil {
		return nil, c.source, err
	}
	if err := c.describe(found); err != nil {
		return nil, c.source, err
	}

	from := c.newOrigin(d.index)
	for i := range found.Examples {
		e := &found.Examples[i]
		e.origin = from
		e.Validation = d.validation
		e.Set = d.set
		e.Type = unique.Make(e.Type).Value()
	}

	c.source.Path = d.Path
	c.source.Replay = d.Replay
	c.source.Examples = len(found.Examples)
	c.source.Validation = found.Examples.countValidation()
	return found.Examples, c.source, nil
}

// selection returns the settings that decide which of the stored records are used.
func (c *collector) selection() []any { return []any{c.Limit, c.Split, c.total} }

// findSchema infers the roles of the columns. labels holds the recipe's class names.
func (c *collector) findSchema(ctx context.Context, labels []string, o guess.Options) error {
	c.env.Progress("looking at the columns of "+c.Path, 0, 0)
	sample, isWhole, err := c.sample(nil)
	if err != nil {
		return err
	}
	if len(sample) == 0 {
		return nil
	}

	reading, err := guess.Read(c.Dataset, sample, o)
	if err != nil {
		return err
	}

	// How a list of labels is parsed depends on all cells, such as a single one that has a separator.
	if reading.Dataset.Type == schema.TypeMultiLabel && !isWhole {
		distinct, err := c.firstWithEachValue(ctx, schema.OutputColumns(reading.Schema.Label(), sample))
		if err != nil {
			return err
		}
		if sample, isWhole, err = c.sample(distinct); err != nil {
			return err
		}
		if reading.Schema, err = schema.New(reading.Dataset, sample); err != nil {
			return err
		}
	}

	s := reading.Schema
	c.source.Reading = reading
	c.source.Dataset = s.Dataset(c.Dataset)
	c.source.Classes = sample[0].Classes(s.Label())
	if columns := schema.OutputColumns(s.Label(), sample); c.source.Type == schema.TypeMultiLabel && len(columns) > 1 {
		c.source.Classes = columns
	}
	if !isWhole {
		c.source.Sampled = len(sample)
	}
	c.rules.schema = s.WithClasses(slices.Concat(labels, c.source.Classes))

	c.splitBy = reading.Column(c.rules.splitBy)
	if c.rules.needsKey && c.splitBy == nil {
		return fmt.Errorf("split_by: %s; it is an object: expected a column of texts, numbers or dates", o.SplitBy)
	}
	return nil
}

// unusedMarks returns the columns that may say how much a record counts, and have no other role.
func (c *collector) unusedMarks() (marks []schema.RecordMark) {
	for _, column := range c.source.Reading.Columns {
		if m, ok := schema.MarkOf(column.Name); ok && column.Role == guess.NotUsed {
			marks = append(marks, m)
		}
	}
	return marks
}

// firstWithEachValue returns the index of the first stored record that has each distinct value of some columns. It stops at
// sampleRecords of them.
func (c *collector) firstWithEachValue(ctx context.Context, columns []string) ([]int, error) {
	return cache.Value(c.cache, cache.KeyOf("values", c.stored.Hash(), columns), func() (firsts []int, _ error) {
		seen := map[[2]string]bool{}
		for k := 0; k < c.stored.Len() && len(firsts) < sampleRecords && ctx.Err() == nil; k++ {
			r, err := c.stored.Record(k)
			if _, isBad := errors.AsType[*records.Error](err); err != nil && !isBad {
				return nil, err
			}

			known := len(seen)
			for _, column := range columns {
				value, _ := records.LookUp(r.Fields, column)
				seen[[2]string{column, fmt.Sprint(value)}] = true
			}
			if len(seen) > known {
				firsts = append(firsts, k)
			}
		}
		return firsts, ctx.Err()
	})
}

// newOrigin returns the origin of the dataset's examples.
func (c *collector) newOrigin(index int) *origin {
	stored := c.stored
	s := c.rules.schema

	read := func(i int) (schema.Example, error) {
		r, err := stored.Record(i)
		if err != nil {
			return schema.Example{}, err
		}
		return s.Example(r)
	}
	return &origin{path: c.Path, index: index, read: read, key: cache.KeyOf(stored.Hash(), s), cache: c.cache, env: c.env}
}

// collect turns the selected records into examples. Unless bad records are skipped, the first of them is an error.
func (c *collector) collect(ctx context.Context) (found collected, _ error) {
	var bad badRows
	for k := range c.stored.Len() {
		if k%progressInterval == 0 && k > 0 {
			c.env.Progress("checking the records of "+c.Path, k, c.stored.Len())
		}
		if err := ctx.Err(); err != nil {
			return found, err
		}

		isSelected, nextToo := c.isSelected(k)
		if !isSelected {
			continue
		}

		r, err := c.stored.Record(k)
		if err == nil {
			r.Continued = r.Continued && nextToo
			err = c.addExample(&found, k, r)
		}

		if _, isBad := errors.AsType[*records.Error](err); isBad {
			bad.add(err)
			found.Bad = append(found.Bad, k)
			if len(found.BadRowErrors) < maxBadRowErrors {
				found.BadRowErrors = append(found.BadRowErrors, err.Error())
			}
		} else if err != nil {
			return found, err
		}
	}

	if bad.first != nil && !c.rules.skipBadRows {
		return found, bad.explain(c.countSelected())
	}
	return found, nil
}

// addExample adds the example of the stored record k.
func (c *collector) addExample(found *collected, k int, r records.Record) error {
	x, err := c.rules.schema.Example(r)
	if errors.Is(err, schema.ErrMissing) {
		found.Incomplete = append(found.Incomplete, k)
		if len(found.Incomplete) == 1 {
			found.Tally.FirstIncomplete = err.Error()
		}
		return nil
	}
	if err != nil {
		return err
	}

	for _, mark := range c.rules.marks {
		if err := mark.Check(r); err != nil {
			column := mark.Column
			if _, isFlat := r.Fields[column]; !isFlat {
				column, _, _ = strings.Cut(column, ".")
			}
			return job.FixableInDataset(err, "remove_columns", strings.Join(append(slices.Clip(c.RemoveColumns), column), ","))
		}
	}

	if c.splitBy != nil {
		x.SplitKey, err = splitKeyOf(r, c.splitBy)
		if err != nil && c.rules.needsKey {
			return err
		}
	}
	if c.rules.byQuery && (c.splitBy == nil || c.rules.needsKey) {
		x.SplitKey = cmp.Or(x.SplitKey, x.Text)
	}

	// The entry must not keep the whole record in memory.
	e := newEntry(x)
	e.Record = k
	e.Label = unique.Make(e.Label).Value()
	e.SplitKey = strings.Clone(e.SplitKey)
	e.Stratum = unique.Make(stratumOf(r, c.rules.balanceBy)).Value()

	found.Tally.add(x, c.rules.schema.Label())
	found.Examples = append(found.Examples, e)
	return nil
}

// describe completes c.source. It returns an error if the dataset has no example.
func (c *collector) describe(found collected) error {
	s := &c.source
	s.NotSelected = c.total - c.countSelected()
	s.BadRows = len(found.Bad)
	s.BadRowErrors = found.BadRowErrors
	s.Incomplete = len(found.Incomplete)
	s.Notes = append(c.stored.Notes(), found.Tally.notes(s.Incomplete, c.rules.schema.Label())...)
	s.leftOut = leftOutRecords{stored: c.stored, bad: found.Bad, incomplete: found.Incomplete}

	switch {
	case len(found.Examples) > 0:
		return nil
	case s.Incomplete > 0:
		return fmt.Errorf("no examples: %s with a missing value; the first: %s",
			plural(s.Incomplete, "record"), found.Tally.FirstIncomplete)
	case s.BadRows > 0:
		return fmt.Errorf("no examples: %s, all bad; the first: %s", plural(s.BadRows, "record"), s.BadRowErrors[0])
	case s.NotSelected > 0:
		return fmt.Errorf("split: %s; it selects none of %s", c.Split, plural(s.NotSelected, "record"))
	}
	return errors.New("no examples")
}

// leftOutRecords are the indexes of a dataset's records that have not become examples.
type leftOutRecords struct {
	stored          *records.Stored
	bad, incomplete []int
}

// LeftOut reads the records that were skipped as bad, and those that lack a value. A record that could not be parsed has no fields.
func (s Source) LeftOut() (bad, incomplete []records.Record, err error) {
	if bad, err = s.leftOut.load(s.leftOut.bad); err != nil {
		return nil, nil, err
	}

	incomplete, err = s.leftOut.load(s.leftOut.incomplete)
	return bad, incomplete, err
}

func (l leftOutRecords) load(indexes []int) (all []records.Record, _ error) {
	for _, i := range indexes {
		r, err := l.stored.Record(i)
		if malformed, ok := errors.AsType[*records.Error](err); ok {
			r.From = malformed.From
		} else if err != nil {
			return nil, err
		}
		all = append(all, r)
	}
	return all, nil
}

// splitKeyOf returns a record's split key, which is its value in the split_by column in lower case. Dates are formatted so
// that they sort chronologically.
func splitKeyOf(r records.Record, by *guess.Column) (string, error) {
	value, ok := records.LookUp(r.Fields, by.Name)
	key := records.Text(value)
	date, isDate := by.Time(key)

	switch {
	case !ok:
		return "", records.Errorf(r.From, "no field %q, which split_by names", by.Name)
	case value == "":
		return "", records.Errorf(r.From, "field %q, which split_by names, is empty: expected a string or a number", by.Name)
	case key == "":
		return "", records.Errorf(r.From, "field %q, which split_by names, is %s: expected a string or a number",
			by.Name, records.Describe(value))
	case by.Kind != guess.Date:
		return normalize(key), nil
	case !isDate:
		return "", records.Errorf(r.From, "field %q, which split_by names, is %q: expected a date, as in the other records", by.Name, key)
	default:
		return strings.TrimSuffix(date.UTC().Format(time.DateTime), " 00:00:00"), nil
	}
}
