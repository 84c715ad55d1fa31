package guess

import (
	"fmt"
	"slices"
	"strings"

	"carillon/job"
)

// Undecided says that records can be read in several ways.
type Undecided struct {
	Why      string
	Columns  []*Column
	Readings []job.Dataset // each has only the keys that select it
}

// maxReadings is how many readings are worth listing.
const maxReadings = 12

func (t *table) undecided(why string, readings ...job.Dataset) error {
	return &Undecided{why, t.columns, readings[:min(len(readings), maxReadings)]}
}

func (u *Undecided) Error() string {
	lines := []string{u.Why + ":", Table(u.Columns), "choose one of these in the dataset's keys:"}
	for _, d := range u.Readings {
		var keys []string
		for _, key := range Keys(d) {
			keys = append(keys, fmt.Sprintf("%s: %s", key[0], key[1]))
		}
		lines = append(lines, "  "+strings.Join(keys, "; "))
	}
	return strings.Join(lines, "\n")
}

// Keys returns the type, the input and the output of a dataset, as pairs of key and value, without those that are unset.
func Keys(d job.Dataset) [][2]string {
	all := [][2]string{{"type", d.Type}, {"input", strings.Join(d.Input, ",")}, {"output", d.Output}}
	return slices.DeleteFunc(all, func(key [2]string) bool { return key[1] == "" })
}
