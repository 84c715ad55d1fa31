package records

import (
	"cmp"
	"fmt"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/format"

	"carillon/data/ordered"
)

// rowAssembler rebuilds a nested record from a Parquet row, which is a flat list of values for each leaf column.
// Two numbers on each value encode the nesting. The definition level counts how many of the optional or repeated
// fields on the path to the leaf are present, so a level below the maximum marks a null or an empty list. The
// repetition level says in which of the enclosing lists the value starts a new element.
//
// See Melnik et al., 2010, "Dremel", section 4, and for lists and maps
// https://github.com/apache/parquet-format/blob/master/LogicalTypes.md.
//
// The Parquet library's Schema.Reconstruct is not used, because it rounds decimals, rejects the lists that Parquet's
// Java library writes, and silently drops values if the columns of a broken file do not match.
type rowAssembler struct {
	unread [][]parquet.Value // the remaining values of each column
	err    error             // the first error from converting a value
}

// assembleRow returns the fields of a row. Errors are prefixed with from, the row's position. A value that cannot be
// converted gives an *Error, after which reading can continue. Any other error means that the file is broken.
func assembleRow(root *parquet.Column, values parquet.Row, from string) (fields map[string]any, err error) {
	defer recoverParquet(from, &err)

	// The values are ordered by column. Split them into one slice for each column.
	a := rowAssembler{unread: make([][]parquet.Value, values[len(values)-1].Column()+1)}
	first := 0
	for i, v := range values {
		if v.Column() != values[first].Column() {
			first = i
		}
		a.unread[v.Column()] = values[first : i+1]
	}

	fields = a.group(root).Map()
	for _, rest := range a.unread {
		a.check(len(rest) == 0)
	}

	if a.err != nil {
		return nil, &Error{From: from, Err: a.err}
	}
	return fields, nil
}

// check panics unless ok is true. assembleRow recovers, and reports the row as broken.
func (a *rowAssembler) check(ok bool) {
	if !ok {
		panic("the columns of the row do not match")
	}
}

// value consumes a column's value, which may be nil or a list.
func (a *rowAssembler) value(c *parquet.Column) any { return a.collect(c, a.element) }

// collect consumes a column's value. It handles nulls and repetition, and leaves the decoding of each element to the
// read function. For a repeated column, it returns the list of elements, which may be empty. For any other column,
// it returns the one element, or nil if that is null.
func (a *rowAssembler) collect(c *parquet.Column, read func(*parquet.Column) any) any {
	exists := a.head(c).DefinitionLevel() >= c.MaxDefinitionLevel()
	switch {
	case !exists && c.Repeated():
		a.skip(c)
		return []any{}
	case !exists:
		a.skip(c)
		return nil
	case !c.Repeated():
		return read(c)
	}

	list := []any{read(c)}
	for a.continuesList(c) {
		list = append(list, read(c))
	}
	return list
}

// continuesList reports whether the next value of a repeated column is a further element of the current list.
func (a *rowAssembler) continuesList(c *parquet.Column) bool {
	rest := a.rest(c)
	return len(rest) > 0 && rest[0].RepetitionLevel() == c.MaxRepetitionLevel()
}

// unwrap consumes a Parquet group that only wraps the element of a list, and returns that element.
func (a *rowAssembler) unwrap(c *parquet.Column) any { return a.value(c.Columns()[0]) }

// element consumes a value that is not null, or one element of a list.
func (a *rowAssembler) element(c *parquet.Column) any {
	if c.Leaf() {
		v, err := scalar(c, a.head(c))
		a.err = cmp.Or(a.err, err)
		a.skip(c)
		return v
	}

	inner := c.Columns()[0]
	logical := c.Type().LogicalType()
	if logical != nil && len(c.Columns()) == 1 && inner.Repeated() {
		switch logical.Value.(type) {
		case *format.ListType:
			// A standard Parquet list has three levels: the list, a repeated wrapper group, and the element. Older writers
			// omit the wrapper, so that the repeated column is itself the element. These conditions recognize such
			// lists, following the backward-compatibility rules in LogicalTypes.md.
			isElement := len(inner.Columns()) != 1 || inner.Name() == "array" || inner.Name() == c.Name()+"_tuple"
			if isElement {
				return a.value(inner)
			}
			return a.collect(inner, a.unwrap)
		case *format.MapType:
			if len(inner.Columns()) == 2 {
				return a.object(inner)
			}
		}
	}

	return a.group(c)
}

// group consumes a Parquet group, which is a struct of columns, and returns it as an object.
func (a *rowAssembler) group(c *parquet.Column) ordered.Object {
	fields := make(ordered.Object, len(c.Columns()))
	for i, child := range c.Columns() {
		fields[i] = ordered.Field{Key: child.Name(), Value: a.value(child)}
	}
	return fields
}

// object consumes the key-value pairs of a Parquet map, and returns them as one object.
func (a *rowAssembler) object(pairs *parquet.Column) ordered.Object {
	fields := ordered.Object{}
	for _, p := range a.value(pairs).([]any) {
		pair := p.(ordered.Object) // key and value
		fields = append(fields, ordered.Field{Key: fmt.Sprint(pair[0].Value), Value: pair[1].Value})
	}
	return fields
}

// rest returns the unread values of a column. A Parquet group has no values of its own, so rest returns those of its
// first leaf column, whose levels also tell whether the group is present or repeats.
func (a *rowAssembler) rest(c *parquet.Column) []parquet.Value {
	for !c.Leaf() {
		c = c.Columns()[0]
	}
	return a.unread[c.Index()]
}

// head returns the next value of a column without consuming it.
func (a *rowAssembler) head(c *parquet.Column) parquet.Value {
	rest := a.rest(c)
	a.check(len(rest) > 0)
	return rest[0]
}

// skip drops the next value of a column, or of every column in a Parquet group.
func (a *rowAssembler) skip(c *parquet.Column) {
	if c.Leaf() {
		a.check(len(a.rest(c)) > 0)
		a.unread[c.Index()] = a.unread[c.Index()][1:]
	}
	for _, child := range c.Columns() {
		a.skip(child)
	}
}
