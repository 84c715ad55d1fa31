package sweep

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"carillon/internal/strictmath"
	"carillon/job/rng"
	"carillon/shard"
)

// Dimension is a key of the recipe with the values to try: a list, or a range of numbers.
type Dimension struct {
	Key       string
	Values    []string // nil: the range
	Low, High float64
	IsInteger bool // the range has only integers
}

// ParseDimension reads key=a,b,c or key=low..high. A value that is a list itself stands in brackets. A range has
// integers if both ends are written so, and a logarithmic scale if the upper end is at least ten times the lower.
func ParseDimension(text string) (Dimension, error) {
	key, values, _ := strings.Cut(text, "=")
	d := Dimension{Key: key}
	low, high, isRange := strings.Cut(values, "..")
	if isRange && !strings.ContainsAny(values, "/[") { // a path has dots too
		return d, d.parseRange(low, high)
	}
	d.Values = splitList(values)
	if key == "" || len(d.Values) < 2 || slices.Contains(d.Values, "") ||
		len(slices.Compact(slices.Sorted(slices.Values(d.Values)))) < len(d.Values) {
		return d, fmt.Errorf(
			"%q: expected a key with two or more different values, as in lora.r=4,16, or with a range, as in learning_rate=1e-4..1e-2",
			text)
	}
	return d, nil
}

func (d *Dimension) parseRange(low, high string) error {
	var err1, err2 error
	d.Low, err1 = strconv.ParseFloat(low, 64)
	d.High, err2 = strconv.ParseFloat(high, 64)
	d.IsInteger = strings.Trim(low+high, "0123456789") == ""
	if err1 != nil || err2 != nil || !(0 <= d.Low && d.Low < d.High && d.High < 1e15) {
		return fmt.Errorf("%s=%s..%s: expected two numbers from 0, the lower one first, as in 1e-4..1e-2", d.Key, low, high)
	}
	return nil
}

// splitList splits at the commas outside of brackets.
func splitList(list string) (items []string) {
	depth := 0
	from := 0
	for i, c := range list + "," {
		switch {
		case c == '[' || c == '{':
			depth++
		case c == ']' || c == '}':
			depth--
		case c == ',' && (depth == 0 || i == len(list)):
			items = append(items, strings.TrimSpace(list[from:i]))
			from = i + 1
		}
	}
	return items
}

func (d Dimension) String() string {
	if d.Values != nil {
		return d.Key + "=" + strings.Join(d.Values, ",")
	}
	return d.Key + "=" + d.at(0) + ".." + d.at(1)
}

// at returns the value at a place from 0 to 1. A number within a range has two or three digits, so that people can
// type it, and so that it does not depend on the last bits of math.Pow.
func (d Dimension) at(place float64) string {
	if d.Values != nil {
		return d.Values[min(int(place*float64(len(d.Values))), len(d.Values)-1)]
	}
	x := d.Low + float64(place*(d.High-d.Low))
	digits := 3
	if d.Low > 0 && d.High >= 9.999*d.Low {
		x = d.Low * strictmath.Pow(d.High/d.Low, place)
		digits = 2
	}
	switch {
	case d.IsInteger:
		return strconv.FormatFloat(math.Round(x), 'f', 0, 64)
	case place == 0:
		x = d.Low
		digits = -1
	case place == 1:
		x = d.High
		digits = -1
	}
	x, _ = strconv.ParseFloat(strconv.FormatFloat(x, 'g', digits, 64), 64)
	return strconv.FormatFloat(min(max(x, d.Low), d.High), 'g', -1, 64)
}

// points returns the values of a list, or n of a range, evenly spaced from end to end.
func (d Dimension) points(n int) (all []string) {
	if d.Values != nil {
		return d.Values
	}
	for i := range n {
		all = append(all, d.at(float64(i)/float64(n-1)))
	}
	return slices.Compact(all)
}

// Space is the keys of a sweep.
type Space []Dimension

// settings is a value for each key of a Space.
type settings []string

func (s Space) changes(values settings) (all []string) {
	for i, d := range s {
		all = append(all, d.Key+"="+values[i])
	}
	return all
}

// gridSize returns the number of settings if each range has n points, or more than maxTrials.
func (s Space) gridSize(n int) int {
	size := 1
	for _, d := range s {
		size = min(size*len(d.points(n)), maxTrials+1)
	}
	return size
}

// grid returns all combinations. Each range has as many points as give at most limit settings, but at least two.
func (s Space) grid(limit int) []settings {
	n := 2
	for n < limit && s.gridSize(n+1) <= limit {
		n++
	}
	all := []settings{nil}
	for _, d := range s {
		var longer []settings
		for _, first := range all {
			for _, value := range d.points(n) {
				longer = append(longer, append(slices.Clip(first), value))
			}
		}
		all = longer
	}
	return all
}

// sample returns n random settings, or fewer if the space has no more. Each key's first n values come from n equal parts of
// its range or list (Latin hypercube sampling: McKay, Beckman and Conover, Technometrics 21, 1979).
func (s Space) sample(n int, seed uint64) (all []settings) {
	const rounds = 20 // later ones replace settings that were drawn twice
	for round := range uint64(rounds) {
		drawn := make([]settings, n)
		for _, d := range s {
			for i, place := range places(rng.NewKey(seed, rng.ForSweep, rng.HashName(d.Key), round), n) {
				drawn[i] = append(drawn[i], d.at(place))
			}
		}
		for _, values := range drawn {
			if len(all) < n && !slices.ContainsFunc(all, func(other settings) bool { return slices.Equal(other, values) }) {
				all = append(all, values)
			}
		}
	}
	return all
}

// places returns a number from each of n equal parts of [0, 1), in a random order.
func places(key rng.Key, n int) []float64 {
	all := make([]float64, n)
	for i := range all {
		all[i] = (float64(shard.Permute(key, uint64(i), uint64(n))) + float64(key.Uniform(1<<40+uint64(i)))) / float64(n)
	}
	return all
}
