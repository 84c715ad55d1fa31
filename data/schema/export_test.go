package schema

var RowsFrom = rowsFrom

// Exported returns the example without its unexported fields.
func (x Example) Exported() Example {
	x.given = ""
	return x
}
