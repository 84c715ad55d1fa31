package compare

import (
	"slices"
	"strconv"
	"strings"
)

// variant is a method with its own settings: a row of the table.
type variant struct {
	method   string
	settings []string // key=value
	name     string
}

// variants returns a method with its settings. If one of them has several numbers, separated by commas,
// there is a variant for each.
func variants(method string, settings []string) []variant {
	all := []variant{{method: method, name: method}}
	for _, s := range settings {
		key, list, _ := strings.Cut(s, "=")
		values := strings.Split(list, ",")
		if len(values) == 1 || slices.ContainsFunc(values, notANumber) {
			for i := range all {
				all[i].settings = append(all[i].settings, s)
			}
			continue
		}
		var next []variant
		for _, v := range all {
			for _, value := range values {
				next = append(next, variant{method: method, settings: append(slices.Clip(v.settings), key+"="+value), name: v.name + " " + key + "=" + value})
			}
		}
		all = next
	}
	return all
}

func notANumber(s string) bool {
	_, err := strconv.ParseFloat(s, 64)
	return err != nil
}

// folder returns the variant's name as part of a folder's.
func (v variant) folder() string { return strings.ReplaceAll(v.name, " ", "-") }
