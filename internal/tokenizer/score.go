package tokenizer

import (
	"encoding/json"
	"math"
	"strconv"
	"strings"
)

// parseScore parses a score of a Unigram vocabulary. It returns false if text is not a JSON number, or is too large
// for a float64.
//
// It rounds as the tokenizers library does: it reads all digits as one integer, converts that to a float64, and
// multiplies or divides by a power of ten. strconv.ParseFloat could differ in the last bit, which is enough to
// change the ids when two ways to split a word have nearly the same score.
func parseScore(text []byte) (float64, bool) {
	var number json.Number
	if json.Unmarshal(text, &number) != nil || number == "" || text[0] == '"' {
		return 0, false
	}

	digits, exponent, rest := splitNumber(string(number))
	if rest != "" {
		e, err := strconv.Atoi(rest)
		if err != nil {
			// The exponent is too large for an int.
			e = math.MaxInt32
			if rest[0] == '-' {
				e = -e
			}
		}
		exponent += e
	}

	f := scaled(float64(digits), exponent)
	if number[0] == '-' {
		f = -f
	}
	return f, !math.IsInf(f, 0)
}

// splitNumber splits a JSON number, ignoring its sign. The part before the "e" equals digits × 10^exponent, and rest
// is the text after the "e": "-1.25e3" gives 125, -2 and "3". Digits that do not fit into a uint64 are dropped.
func splitNumber(number string) (digits uint64, exponent int, rest string) {
	number = strings.TrimPrefix(number, "-")

	var full, inFraction bool
	for i := range len(number) {
		switch c := number[i]; c {
		case '.':
			inFraction = true
		case 'e', 'E':
			return digits, exponent, number[i+1:]
		default:
			d := uint64(c - '0')
			overflows := digits > math.MaxUint64/10 || (digits == math.MaxUint64/10 && d > math.MaxUint64%10)
			full = full || overflows
			if full {
				exponent++ // Make up for the dropped digit with a factor of ten.
			} else {
				digits = digits*10 + d
			}
			if inFraction {
				exponent--
			}
		}
	}

	return digits, exponent, ""
}

// scaled returns f times a power of ten.
func scaled(f float64, exponent int) float64 {
	for exponent < -308 && f != 0 {
		f /= 1e308
		exponent += 308
	}

	switch {
	case f == 0:
		return f
	case exponent > 308:
		return math.Inf(1)
	case exponent >= 0:
		return f * powerOfTen(exponent)
	}
	return f / powerOfTen(-exponent)
}

// powerOfTen returns the float64 nearest to 10^n. math.Pow10 is not always exact.
func powerOfTen(n int) float64 {
	f, _ := strconv.ParseFloat("1e"+strconv.Itoa(n), 64)
	return f
}
