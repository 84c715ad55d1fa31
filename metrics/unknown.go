package metrics

import (
	"strconv"
	"strings"
)

// Unknown counts the records with a class or label that the model lacks. They count as wrong answers, but the loss leaves
// these labels out.
type Unknown struct {
	Records int      `json:"records"`
	Labels  []string `json:"labels"` // sorted
}

// QuoteSome lists the first labels, in quotes.
func QuoteSome(labels []string) string {
	const shown = 5
	var all []string
	for _, label := range labels[:min(shown, len(labels))] {
		all = append(all, strconv.Quote(label))
	}
	if len(labels) > shown {
		all = append(all, "…")
	}
	return strings.Join(all, ", ")
}
