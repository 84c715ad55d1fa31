package guess

import (
	"math"
	"strconv"
	"strings"
	"time"
)

// These layouts are recognized as dates. One of timesOfDay may follow them.
var (
	plainLayouts = []string{
		"2006-1-2", "2006/1/2", "2006-01", "2.1.2006", "2.1.06", "January 2, 2006", "Jan 2, 2006", "2 January 2006", "2 Jan 2006",
		"2-Jan-06", "2-Jan-2006", "January 2006", "Jan 2006",
		time.RFC3339, "2006-01-02T15:04:05", time.RFC1123, time.RFC1123Z, time.UnixDate, time.RubyDate,
	}
	monthFirstLayouts = []string{"1/2/2006", "1/2/06", "1-2-2006"}
	dayFirstLayouts   = []string{"2/1/2006", "2/1/06", "2-1-2006"}
	timesOfDay        = []string{
		"", " 15:04", " 15:04:05", " 15:04:05Z07:00", " 15:04:05 -0700", " 15:04:05 MST", " 3:04 PM", " 3:04:05 PM",
	}
)

// A value with more words or bytes than this is too long for a date.
const (
	maxDateWords = 6
	maxDateBytes = 40
)

// setDateOrder decides whether 01/02/2024 starts with the day or the month. It sets dayFirst only if more of the
// column's values parse that way.
func (c *Column) setDateOrder() {
	if c.meanWords() > maxDateWords {
		return
	}

	monthFirstFailures := c.countNonDates(monthFirstLayouts)
	if monthFirstFailures == 0 {
		return
	}

	c.dayFirst = c.countNonDates(dayFirstLayouts) < monthFirstFailures
}

// dateOrder returns the layouts with which the column reads a date such as 01/02/2024.
func (c *Column) dateOrder() []string {
	if c.dayFirst {
		return dayFirstLayouts
	}
	return monthFirstLayouts
}

// hasDates reports whether nearly all values are dates. Call setDateOrder first.
func (c *Column) hasDates() bool {
	return c.meanWords() <= maxDateWords && float64(c.countNonDates(c.dateOrder())) <= (1-mostly)*float64(c.filled)
}

// countNonDates counts the values that do not parse as dates. order is monthFirstLayouts or dayFirstLayouts. The
// count stops as soon as it exceeds 5% of the values, which is too many for a date column.
func (c *Column) countNonDates(order []string) (others int) {
	tooMany := int((1-mostly)*float64(c.filled)) + 1
	for cell, n := range c.counts {
		if _, ok := c.timeInOrder(cell, order); !ok {
			others += n
			if others >= tooMany {
				return tooMany
			}
		}
	}
	return others
}

// Time parses a cell of the column as a date. A number counts only if the column has a name such as "year" or "time".
func (c *Column) Time(cell string) (time.Time, bool) {
	return c.timeInOrder(cell, c.dateOrder())
}

// timeInOrder parses a cell as a date. order is monthFirstLayouts or dayFirstLayouts.
func (c *Column) timeInOrder(cell string, order []string) (time.Time, bool) {
	cell = strings.TrimSpace(cell)
	if x, err := strconv.ParseFloat(cell, 64); err == nil {
		t, ok := timeOfNumber(x)
		return t, ok && c.hinted(moment)
	}

	if len(cell) > maxDateBytes || !strings.ContainsAny(cell, "0123456789") {
		return time.Time{}, false
	}

	for _, layouts := range [][]string{plainLayouts, order} {
		if t, ok := parseTime(cell, layouts); ok {
			return t, true
		}
	}
	return time.Time{}, false
}

func parseTime(cell string, layouts []string) (time.Time, bool) {
	clocks := []string{""}
	if strings.Contains(cell, ":") {
		clocks = timesOfDay
	}

	for _, layout := range layouts {
		for _, clock := range clocks {
			if t, err := time.Parse(layout+clock, cell); err == nil {
				return t, true
			}
		}
	}
	return time.Time{}, false
}

// timeOfNumber reads a year, a date such as 20240131, or seconds or milliseconds since 1970.
func timeOfNumber(x float64) (time.Time, bool) {
	switch {
	case x >= 1000 && x <= 2999 && x == math.Trunc(x):
		return time.Date(int(x), 1, 1, 0, 0, 0, 0, time.UTC), true
	case x >= 1e8 && x < 1e10:
		return time.Unix(int64(x), 0), true
	case x >= 1e11 && x < 1e13:
		return time.UnixMilli(int64(x)), true
	}

	t, err := time.Parse("20060102", strconv.FormatFloat(x, 'f', -1, 64))
	return t, err == nil
}

// DatesEveryRecord reports whether the column has a date in each record.
func (c *Column) DatesEveryRecord() bool {
	if c.Kind != Date || !c.complete {
		return false
	}

	for cell := range c.counts {
		if _, ok := c.Time(cell); !ok {
			return false
		}
	}
	return true
}
