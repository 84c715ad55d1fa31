package data

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"carillon/data/records"
	"carillon/data/schema"
	"carillon/job"
)

// maxBadRowErrors is the maximum number of bad records in a report. All are counted.
const maxBadRowErrors = 3

// readFiles reads the files of a data set.
func readFiles(ctx context.Context, d job.Dataset, spec job.Spec, env Env) ([]schema.Example, Source, error) {
	c, n := &collector{d: d, labels: spec.Labels, groupBy: spec.GroupBy, skipBadRows: spec.OnBadRow == "skip"}, 0
	for r, err := range records.Read(ctx, env.Hub(), d) {
		if c.seeFile(r); err == nil {
			err = c.add(r)
		} else {
			err = c.handleRowError(r, err)
		}
		if err != nil {
			return nil, c.source, err
		}
		if n++; n%4096 == 0 {
			env.Progress("reading "+d.Path, n, 0)
		}
	}
	err := c.detectSchema()
	if err == nil {
		err = c.finish()
	}
	return c.examples, c.source, err
}

// collector turns the records of one data set into examples.
type collector struct {
	d           job.Dataset
	labels      []string // the recipe's
	groupBy     string
	skipBadRows bool // count bad records and continue
	firstRows   []records.Record
	detected    bool // schema is set
	schema      schema.Schema
	examples    []schema.Example
	source      Source
	tally
}

// add takes a record. The first records are kept until the schema is known.
func (c *collector) add(r records.Record) error {
	if c.detected {
		return c.handleRowError(r, c.addExample(r))
	}
	c.firstRows = append(c.firstRows, r)
	if len(c.firstRows) < schema.GuessRecords {
		return nil
	}
	return c.detectSchema()
}

// detectSchema finds the schema from the first records, and adds them.
func (c *collector) detectSchema() error {
	if c.detected || len(c.firstRows) == 0 {
		return nil
	}
	var err error
	if c.schema, err = schema.New(c.d, c.firstRows); err != nil {
		return err
	}
	c.detected = true
	c.source.Dataset, c.source.Guessed = c.schema.Dataset(c.d), c.schema.Guessed()
	c.source.Classes = c.firstRows[0].Classes(c.source.FieldLabel)
	c.schema.Classes = slices.Concat(c.labels, c.source.Classes)
	for _, r := range c.firstRows {
		if err := c.handleRowError(r, c.addExample(r)); err != nil {
			return err
		}
	}
	c.firstRows = nil
	return nil
}

// addExample makes an example of a record.
func (c *collector) addExample(r records.Record) error {
	x, err := c.schema.Example(r)
	if c.leavesOut(r, err) {
		return nil
	}
	var bad *records.Error
	if errors.As(err, &bad) {
		bad.Err = fmt.Errorf("%w (on_bad_row: skip leaves such records out)", bad.Err)
	}
	if err != nil {
		return err
	}
	if c.groupBy != "" {
		if x.Group, err = groupOf(r, c.groupBy); err != nil {
			return err
		}
	}
	c.seeNumber(x, c.source.FieldLabel)
	c.examples = append(c.examples, x)
	return nil
}

// handleRowError counts the error of a bad record and returns nil, if such records are
// skipped. It returns all other errors.
func (c *collector) handleRowError(r records.Record, err error) error {
	var rowErr *records.Error
	if !c.skipBadRows || !errors.As(err, &rowErr) {
		return err
	}
	r.From = rowErr.From
	c.source.BadRows, c.source.Skipped = c.source.BadRows+1, append(c.source.Skipped, r)
	if len(c.source.BadRowErrors) < maxBadRowErrors {
		c.source.BadRowErrors = append(c.source.BadRowErrors, err.Error())
	}
	return nil
}

// groupOf returns the value of the group_by field.
func groupOf(r records.Record, field string) (string, error) {
	value, ok := r.Fields[field]
	group := records.Text(value)
	switch {
	case !ok:
		return "", records.Errorf(r.From, "no field %q, which group_by names", field)
	case value == "":
		return "", records.Errorf(r.From, "field %q, which group_by names, is empty: want a string or a number", field)
	case group == "":
		return "", records.Errorf(r.From, "field %q, which group_by names, is %s: want a string or a number", field, records.Describe(value))
	}
	return group, nil
}
