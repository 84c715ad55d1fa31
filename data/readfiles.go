package data

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"carillon/data/guess"
	"carillon/data/records"
	"carillon/data/schema"
	"carillon/internal/spill"
	"carillon/job"
)

// maxBadRowErrors is the number of bad records whose errors a report shows. Further bad records are only counted.
const maxBadRowErrors = 3

// readFiles reads the files of a dataset. The roles of the columns are inferred from all records, even from records that
// the dataset's split or limit setting excludes.
func readFiles(ctx context.Context, d job.Dataset, settings ReadSettings, o guess.Options, env Env) ([]schema.Example, Source, error) {
	c := &collector{skipBadRows: settings.OnBadRow == "skip"}
	all, err := c.read(ctx, d, env)
	if err != nil {
		return nil, c.source, err
	}

	env.Progress("looking at the columns of "+d.Path, 0, 0)
	if err := c.findSchema(d, all, settings.Labels, o); err != nil {
		return nil, c.source, err
	}

	selected := d.Select(len(all))
	c.source.NotSelected = len(all) - len(selected)
	c.examples = slices.Grow(c.examples, len(selected))
	if err := c.addSelected(all, selected); err != nil {
		return nil, c.source, err
	}
	if err := c.texts.Err(); err != nil {
		return nil, c.source, err
	}
	if err := c.checkBadRows(len(selected)); err != nil {
		return nil, c.source, err
	}

	c.warnOfLostClasses(all, selected)
	err = c.finish()
	return c.examples, c.source, err
}

// collector turns the records of one dataset into examples.
type collector struct {
	skipBadRows  bool // count bad records and continue
	stoppedEarly bool // whether reading stopped before the last record
	firstBad     error
	schema       schema.Schema
	splitBy      *guess.Column // the split_by column, or nil if the recipe has none
	examples     []schema.Example
	texts        spill.Keeper
	source       Source
	tally
}

// recordOrError is a record together with the error from reading it, if any.
type recordOrError struct {
	records.Record
	err error
}

// read returns all records of a dataset, including malformed ones, which may later be skipped, or excluded by the split
// or limit setting. If neither is possible, the first malformed record is an error. In that case read continues for only
// a limited number of records, so that the error can say how common such records are.
func (c *collector) read(ctx context.Context, d job.Dataset, env Env) (all []recordOrError, _ error) {
	const (
		lookAhead        = 1000 // records to read after the first bad one
		progressInterval = 4096 // records between two progress updates
	)

	badRowIsFatal := d.Limit == 0 && d.Split == "" && !c.skipBadRows
	maxRecords := math.MaxInt

	for r, err := range records.Read(ctx, env.Hub(), d) {
		if len(all) == maxRecords {
			c.stoppedEarly = true
			break
		}

		if err != nil {
			rowErr, isBadRow := errors.AsType[*records.Error](err)
			if !isBadRow {
				return nil, cmp.Or(c.firstBad, err)
			}
			if badRowIsFatal {
				maxRecords = min(maxRecords, len(all)+lookAhead)
				c.addBadRow(r, rowErr.From, err)
			}
		}

		c.seeFile(r)
		spillValue(&c.texts, r.Fields)
		if c.texts.Err() != nil {
			return nil, c.texts.Err()
		}

		all = append(all, recordOrError{Record: r, err: err})
		if len(all)%progressInterval == 0 {
			env.Progress("reading "+d.Path, len(all), 0)
		}
	}
	return all, c.checkBadRows(len(all))
}

// findSchema infers the roles of the columns. labels holds the recipe's class names.
func (c *collector) findSchema(d job.Dataset, all []recordOrError, labels []string, o guess.Options) error {
	good := make([]records.Record, 0, len(all))
	for _, r := range all {
		if r.err == nil {
			good = append(good, r.Record)
		}
	}

	if len(good) == 0 {
		return nil
	}

	reading, err := guess.Read(d, good, o)
	if err != nil {
		return err
	}

	c.schema = reading.Schema
	c.source.Reading = reading
	c.source.Dataset = reading.Schema.Dataset(d)
	c.source.Classes = good[0].Classes(c.schema.Label())
	if columns := schema.OutputColumns(c.schema.Label(), good); c.source.Type == schema.TypeMultiLabel && len(columns) > 1 {
		c.source.Classes = columns
	}
	c.schema.Classes = slices.Concat(labels, c.source.Classes)

	c.splitBy = reading.Column(o.SplitBy)
	if o.SplitBy != "" && c.splitBy == nil {
		return fmt.Errorf("split_by: %s; it is an object: expected a column of texts, numbers or dates", o.SplitBy)
	}
	return nil
}

// addSelected turns the records at the selected indexes into examples, and counts the bad ones.
func (c *collector) addSelected(all []recordOrError, selected []int) error {
	for k, i := range selected {
		r := all[i]
		nextIsSelected := k+1 < len(selected) && selected[k+1] == i+1
		r.Continued = r.Continued && nextIsSelected

		if r.err == nil {
			r.err = c.addExample(r.Record)
		}
		if r.err != nil {
			rowErr, isBadRow := errors.AsType[*records.Error](r.err)
			if !isBadRow {
				return r.err
			}
			c.addBadRow(r.Record, rowErr.From, r.err)
		}
	}
	return nil
}

// addExample turns a record into an example.
func (c *collector) addExample(r records.Record) error {
	x, err := c.schema.Example(r)
	if errors.Is(err, schema.ErrMissing) {
		c.addIncomplete(r, err)
		return nil
	}
	if err != nil {
		return err
	}

	if c.splitBy != nil {
		if x.SplitKey, err = splitKeyOf(r, c.splitBy); err != nil {
			return err
		}
	}

	if len(x.References) > 1 {
		c.withReferences++
	}
	c.seeNumber(x, c.schema.Label())
	c.seeLabels(x, c.schema.Label())
	c.examples = append(c.examples, spillExample(&c.texts, x))
	return nil
}

// addBadRow notes a malformed record and its error. location is the record's file and line.
func (c *collector) addBadRow(r records.Record, location string, err error) {
	c.firstBad = cmp.Or(c.firstBad, err)
	r.From = location
	c.source.BadRows++
	c.source.Skipped = append(c.source.Skipped, r)
	if len(c.source.BadRowErrors) < maxBadRowErrors {
		c.source.BadRowErrors = append(c.source.BadRowErrors, err.Error())
	}
}

// checkBadRows returns the error of the first bad record, or nil with on_bad_row: skip. n is the number of records examined.
// The error suggests skipping only if few records are bad (up to 5 %, or up to three in a small file). Many bad records
// mean that the file is damaged, or is being misread.
func (c *collector) checkBadRows(n int) error {
	bad := c.source.BadRows
	areFew := 20*bad <= n || (bad <= 3 && 2*bad <= n)

	share := fmt.Sprintf("%d of %d", bad, n)
	if c.stoppedEarly {
		share = fmt.Sprintf("%d of the first %d", bad, n)
	}

	switch {
	case c.firstBad == nil || c.skipBadRows:
		return nil
	case areFew:
		err := fmt.Errorf("%w (on_bad_row: skip leaves such records out: %s)", c.firstBad, share)
		return &job.Fixable{Err: err, Changes: []string{"on_bad_row=skip"}}
	case n == 1:
		return c.firstBad
	}
	return fmt.Errorf("%w (%s records are bad)", c.firstBad, share)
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
