package records

import "slices"

// columnRemover leaves the dataset's remove_columns out of each record.
type columnRemover struct {
	rowReader
	names []string
}

func (c columnRemover) next() (Record, error) {
	r, err := c.rowReader.next()
	if len(c.names) == 0 {
		return r, err
	}

	for _, name := range c.names {
		delete(r.Fields, name)
	}

	// The records of a file may share their Columns.
	r.Columns = slices.DeleteFunc(slices.Clone(r.Columns), func(name string) bool { return slices.Contains(c.names, name) })
	return r, err
}
