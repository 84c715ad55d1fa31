package page

import (
	"cmp"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"carillon/metrics"
)

// listColumns are the columns in the list of runs, each with its sort order.
var listColumns = []struct {
	name    string
	compare func(a, b shownRun) int
}{
	{"Name", func(a, b shownRun) int { return cmp.Compare(strings.ToLower(a.Name()), strings.ToLower(b.Name())) }},
	{"Score", compareScores},
	{"Status", func(a, b shownRun) int { return cmp.Compare(a.Status(), b.Status()) }},
	{"Base model", func(a, b shownRun) int { return cmp.Compare(a.Base, b.Base) }},
	{"File", func(a, b shownRun) int { return cmp.Compare(a.File, b.File) }},
	{"By", func(a, b shownRun) int { return cmp.Compare(a.Job.Key, b.Job.Key) }},
	{"Date", func(a, b shownRun) int { return b.Created().Compare(a.Created()) }},
}

// compareScores orders runs by the name of their metric, and then from the best score to the worst.
func compareScores(a, b shownRun) int {
	x := cmp.Or(a.Result.Headline, &metrics.Headline{})
	y := cmp.Or(b.Result.Headline, &metrics.Headline{})
	if x.Metric != y.Metric {
		return cmp.Compare(y.Metric, x.Metric)
	}

	gain := metrics.Named(x.Metric).Gain(x.Value, y.Value)
	return cmp.Compare(0, gain)
}

// heading is the heading of a column. Its link sorts the list by that column.
type heading struct{ Name, Link, Order string }

// Runs shows the queue, and the runs that match the parameter "q". The parameters "sort" and "reverse" set the order.
func (p *Pages) Runs(w http.ResponseWriter, r *http.Request) error {
	query := r.URL.Query()

	var queue, ended []shownRun
	for _, s := range p.all() {
		if s.isJob() && !s.Job.IsFinal() {
			queue = append(queue, s)
			continue
		}

		if !s.isJob() {
			s = p.opened(s)
		}
		if s.matches(query.Get("q")) {
			ended = append(ended, s)
		}
	}
	slices.Reverse(queue) // The oldest job comes first.

	sortColumn := cmp.Or(query.Get("sort"), "Date")
	isReversed := query.Has("reverse")
	for _, c := range listColumns {
		if c.name == sortColumn {
			slices.SortStableFunc(ended, c.compare)
			if isReversed {
				slices.Reverse(ended)
			}
		}
	}

	var headings []heading
	for _, c := range listColumns {
		h := heading{Name: c.name}
		link := url.Values{"q": {query.Get("q")}, "sort": {c.name}}
		switch {
		case c.name == sortColumn && isReversed:
			h.Order = "▴"
		case c.name == sortColumn:
			h.Order = "▾"
			link.Set("reverse", "") // A second click reverses the order.
		}

		h.Link = "?" + link.Encode()
		headings = append(headings, h)
	}

	return show(w, r, http.StatusOK, "runs.html", facts{
		"Title":    "Runs",
		"Queue":    queue,
		"Runs":     ended,
		"Headings": headings,
		"Form":     query,
		"Live":     len(queue) > 0,
		"Cluster":  p.jobs.Cluster != nil,
	})
}

// matches reports whether the run's row in the list contains every word of search, ignoring case.
func (s shownRun) matches(search string) bool {
	cells := []string{s.ID, s.Name(), s.Status(), s.Base, s.File, s.Job.Key, s.Result.Method}
	row := strings.ToLower(strings.Join(cells, " "))

	for word := range strings.FieldsSeq(strings.ToLower(search)) {
		if !strings.Contains(row, word) {
			return false
		}
	}
	return true
}
