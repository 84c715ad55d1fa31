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
	Values    []string // the list of values; nil for the range from Low to High
	Low, High float64
	IsInteger bool // the range has only integers
}

// ParseDimension parses key=a,b,c or key=low..high. A value that is itself a list must be in brackets. If both ends
// of a range are integers, only integers are tried. The scale of a range is logarithmic if high >= 10*low > 0.
func ParseDimension(text string) (Dimension, error) {
	key, values, _ := strings.Cut(text, "=")
	d := Dimension{Key: key}

	// ".." marks a range, except in a path such as ../model or in a bracketed list.
	low, high, isRange := strings.Cut(values, "..")
	if isRange && !strings.ContainsAny(values, "/[") {
		err := d.parseRange(low, high)
		return d, err
	}

	d.Values = splitList(values)
	distinct := slices.Compact(slices.Sorted(slices.Values(d.Values)))
	hasDuplicates := len(distinct) < len(d.Values)
	if key == "" || len(d.Values) < 2 || slices.Contains(d.Values, "") || hasDuplicates {
		return d, fmt.Errorf(
			"%q: expected a key with two or more different values, as in lora.r=4,16, or with a range, as in learning_rate=1e-4..1e-2",
			text)
	}
	return d, nil
}

func (d *Dimension) parseRange(low, high string) error {
	var errLow, errHigh error
	d.Low, errLow = strconv.ParseFloat(low, 64)
	d.High, errHigh = strconv.ParseFloat(high, 64)
	d.IsInteger = strings.Trim(low+high, "0123456789") == ""

	areNumbers := errLow == nil && errHigh == nil
	areInOrder := 0 <= d.Low && d.Low < d.High && d.High < 1e15
	if !areNumbers || !areInOrder {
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

// at returns the value at a relative position from 0 to 1. A number inside a range is rounded to two or three
// significant digits, so that people can type it, and so that tiny floating-point differences do not change it.
func (d Dimension) at(place float64) string {
	if d.Values != nil {
		return d.Values[min(int(place*float64(len(d.Values))), len(d.Values)-1)]
	}

	x := d.Low + float64(place*(d.High-d.Low))
	digits := 3
	// A range is logarithmic if it spans a factor of 10 or more. Compare with 9.999, so that a rounding error in
	// the product does not exclude a range that spans exactly 10.
	isLogarithmic := d.Low > 0 && d.High >= 9.999*d.Low
	if isLogarithmic {
		x = d.Low * strictmath.Pow(d.High/d.Low, place)
		digits = 2
	}

	switch {
	case d.IsInteger:
		return strconv.FormatFloat(math.Round(x), 'f', 0, 64)
	case place == 0:
		return strconv.FormatFloat(d.Low, 'g', -1, 64)
	case place == 1:
		return strconv.FormatFloat(d.High, 'g', -1, 64)
	}

	// Round to significant digits, but stay within the range.
	x, _ = strconv.ParseFloat(strconv.FormatFloat(x, 'g', digits, 64), 64)
	return strconv.FormatFloat(min(max(x, d.Low), d.High), 'g', -1, 64)
}

// points returns all values of a list, or up to n evenly spaced values of a range, including both ends.
func (d Dimension) points(n int) (all []string) {
	if d.Values != nil {
		return d.Values
	}
	for i := range n {
		all = append(all, d.at(float64(i)/float64(n-1)))
	}
	return slices.Compact(all)
}

// Space is the search space of a sweep.
type Space []Dimension

// settings is a point in a Space: one value for each Dimension, in order.
type settings []string

func (s Space) changes(values settings) (all []string) {
	for i, d := range s {
		all = append(all, d.Key+"="+values[i])
	}
	return all
}

// gridSize returns the number of settings if each range has n points. It is capped at maxTrials+1.
func (s Space) gridSize(n int) int {
	size := 1
	for _, d := range s {
		size = min(size*len(d.points(n)), maxTrials+1)
	}
	return size
}

// grid returns all combinations of values. It divides the ranges as finely as a grid of at most limit combinations
// allows, but gives each range at least two points.
func (s Space) grid(limit int) []settings {
	n := minPointsPerRange
	for n < limit && s.gridSize(n+1) <= limit {
		n++
	}

	all := []settings{nil}
	for _, d := range s {
		var longer []settings
		for _, prefix := range all {
			for _, value := range d.points(n) {
				longer = append(longer, append(slices.Clip(prefix), value))
			}
		}
		all = longer
	}
	return all
}

// sample returns n distinct random settings, or fewer if the space is too small. It divides each dimension into n
// equal strata, and draws one value from each (Latin hypercube sampling: McKay, Beckman and Conover,
// Technometrics 21, 1979).
func (s Space) sample(n int, seed uint64) (all []settings) {
	// Duplicates are discarded, so it may take several rounds to find n settings.
	const rounds = 20

	for round := range uint64(rounds) {
		drawn := make([]settings, n)
		for _, d := range s {
			key := rng.NewKey(seed, rng.ForSweep, rng.HashName(d.Key), round)
			for i, place := range places(key, n) {
				drawn[i] = append(drawn[i], d.at(place))
			}
		}

		for _, values := range drawn {
			isDuplicate := func(other settings) bool { return slices.Equal(other, values) }
			if len(all) < n && !slices.ContainsFunc(all, isDuplicate) {
				all = append(all, values)
			}
		}
	}
	return all
}

// places returns a number from each of n equal parts of [0, 1), in a random order.
func places(key rng.Key, n int) []float64 {
	// The key's random stream serves both to shuffle the parts and to choose an offset within each part. The offsets
	// are read from this index on, far beyond the numbers that the shuffle uses, so that the two are independent.
	const firstOffset = 1 << 40

	all := make([]float64, n)
	for i := range all {
		stratum := shard.Permute(key, uint64(i), uint64(n))
		offset := key.Uniform(firstOffset + uint64(i))
		all[i] = (float64(stratum) + float64(offset)) / float64(n)
	}
	return all
}
