package records

import (
	"errors"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/format"

	"carillon/data/ordered"
)

// parquetNode rebuilds the values of a Parquet column, which may be nested. The file has a flat list of values for each leaf column.
// Two numbers on each value encode the nesting. The definition level counts how many of the optional or repeated
// fields on the path to the leaf are present, so a level below the maximum marks a null or an empty list. The
// repetition level says in which of the enclosing lists the value starts a new element.
//
// See Melnik et al., 2010, "Dremel", section 4, and for lists and maps
// https://github.com/apache/parquet-format/blob/master/LogicalTypes.md.
//
// The Parquet library's Schema.Reconstruct is not used, because it rounds decimals, rejects the lists that Parquet's
// Java library writes, and silently drops values if the columns of a broken file do not match.
type parquetNode struct {
	name       string
	isRepeated bool
	definition int // the definition level from which on the column is present
	repetition int // the repetition level of a further element, if it is repeated

	// leaves are the leaf columns inside this one. The levels of the first also tell whether a group is present or repeats.
	leaves []*parquetLeaf

	// element consumes a value that is not null, or one element of a repeated column. level is its repetition level.
	element func(b *rowBuilder, level int) any
}

var errColumnsDiffer = errors.New("the columns of the row do not match")

// parquetPlace is where a column is in a record.
type parquetPlace struct {
	field   string // the name for errors: that of the innermost field of a struct, and not of a list's "element"
	depth   int    // the lists and objects around the column
	feature feature
}

// inside returns the place of a list's elements or of a map's values.
func (p parquetPlace) inside() parquetPlace {
	return parquetPlace{field: p.field, depth: p.depth + 1, feature: p.feature.item()}
}

// member returns the place of a struct's field.
func (p parquetPlace) member(name string) parquetPlace {
	return parquetPlace{field: name, depth: p.depth + 1, feature: p.feature.fields[name]}
}

// newNode returns a node that lacks only its element and its leaves.
func newNode(c *parquet.Column) *parquetNode {
	if err := checkFieldName(c.Name()); err != nil {
		panic(err)
	}
	return &parquetNode{name: c.Name(), isRepeated: c.Repeated(), definition: c.MaxDefinitionLevel(), repetition: c.MaxRepetitionLevel()}
}

// nodeOf returns the node for a column.
func nodeOf(c *parquet.Column, at parquetPlace) *parquetNode {
	n := newNode(c)
	if n.isRepeated {
		at = at.inside()
	}
	if at.depth > maxNesting {
		panic(errTooDeep)
	}

	if c.Leaf() {
		leaf := &parquetLeaf{column: c}
		scalar := scalarOf(c, at.field, at.feature)
		n.leaves = []*parquetLeaf{leaf}
		n.element = func(b *rowBuilder, level int) any {
			v := leaf.take(level)
			if v.IsNull() {
				return nil
			}
			return scalar(b, v)
		}
		return n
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
				return n.wrapping(nodeOf(inner, at))
			}
			return n.wrapping(newNode(inner).wrapping(nodeOf(inner.Columns()[0], at.inside())))
		case *format.MapType:
			if len(inner.Columns()) == 2 {
				return n.asMap(inner, at)
			}
		}
	}

	return n.asStruct(c, at)
}

// wrapping completes the node of a group that stands for its only column.
func (n *parquetNode) wrapping(inner *parquetNode) *parquetNode {
	n.leaves = inner.leaves
	n.element = inner.value
	return n
}

// asStruct completes the node of a group whose columns are the fields of an object.
func (n *parquetNode) asStruct(c *parquet.Column, at parquetPlace) *parquetNode {
	var members []*parquetNode
	for _, inner := range c.Columns() {
		member := nodeOf(inner, at.member(inner.Name()))
		members = append(members, member)
		n.leaves = append(n.leaves, member.leaves...)
	}

	n.element = func(b *rowBuilder, level int) any {
		b.addValues(int64(len(members)))

		object := make(ordered.Object, len(members))
		for i, member := range members {
			isNull := !member.isRepeated && !member.isPresent()
			object[i] = structField(member.name, member.value(b, level), isNull)
		}
		return object
	}
	return n
}

// asMap completes the node of a group with repeated pairs of a key and a value, which become one object.
func (n *parquetNode) asMap(pairs *parquet.Column, at parquetPlace) *parquetNode {
	key := nodeOf(pairs.Columns()[0], parquetPlace{field: at.field, depth: at.depth + 1})
	value := nodeOf(pairs.Columns()[1], at.inside())
	n.leaves = append(append(n.leaves, key.leaves...), value.leaves...)

	entries := newNode(pairs)
	entries.leaves = n.leaves
	entries.element = func(b *rowBuilder, level int) any { return mapEntry(key.value(b, level), value.value(b, level)) }

	n.element = func(b *rowBuilder, level int) any {
		object := ordered.Object{}
		for _, entry := range entries.value(b, level).([]any) {
			object = append(object, entry.(ordered.Field))
		}
		return object
	}
	return n
}

// isPresent reports whether the column's next value is neither null nor an empty list.
func (n *parquetNode) isPresent() bool {
	v, ok := n.leaves[0].peek()
	if !ok {
		panic(errColumnsDiffer)
	}
	return v.DefinitionLevel() >= n.definition
}

// value consumes a column's value, which has a repetition level. For a repeated column, it returns the list of elements, which may be
// empty. For any other column, it returns the one element, or nil if that is null.
func (n *parquetNode) value(b *rowBuilder, level int) any {
	if !n.isPresent() {
		for _, leaf := range n.leaves {
			leaf.take(level)
		}
		if n.isRepeated {
			return []any{}
		}
		return nil
	}

	if !n.isRepeated {
		return n.element(b, level)
	}

	length := n.leaves[0].lengthInPage(n.repetition)
	b.addValues(int64(length))

	list := make([]any, 1, length)
	list[0] = n.element(b, level)
	for n.leaves[0].continues(n.repetition) {
		if len(list) >= length {
			b.addValues(1)
		}
		list = append(list, n.element(b, n.repetition))
	}
	return list
}
