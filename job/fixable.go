package job

import (
	"errors"
	"strings"
)

// Fixable is an error that a change of the recipe fixes.
type Fixable struct {
	Err     error
	Changes []string // the alternatives, as Recipe.With takes them: "on_bad_row=skip"
}

func (e *Fixable) Error() string { return e.Err.Error() }
func (e *Fixable) Unwrap() error { return e.Err }

// firstDataset begins the changes of a dataset until InDataset says which one it is.
const firstDataset = "datasets.0."

// FixableInDataset returns a *Fixable with a change for each value of a dataset's key.
func FixableInDataset(err error, key string, values ...string) error {
	const maxChanges = 12
	e := &Fixable{Err: err}
	for _, value := range values[:min(len(values), maxChanges)] {
		e.Changes = append(e.Changes, firstDataset+key+"="+value)
	}
	return e
}

// InDataset makes the changes of a *Fixable in err's chain apply to a dataset, such as test_datasets[1]. It returns err.
func InDataset(dataset string, err error) error {
	if e, ok := errors.AsType[*Fixable](err); ok {
		prefix := strings.NewReplacer("[", ".", "]", ".").Replace(dataset)
		for i, change := range e.Changes {
			if rest, ok := strings.CutPrefix(change, firstDataset); ok {
				e.Changes[i] = prefix + rest
			}
		}
	}
	return err
}

// NotFixable removes the changes of a *Fixable in err's chain, for a file that is not among a recipe's datasets. It returns err.
func NotFixable(err error) error {
	if e, ok := errors.AsType[*Fixable](err); ok {
		e.Changes = nil
	}
	return err
}
