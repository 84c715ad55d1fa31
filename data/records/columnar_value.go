package records

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math"
	"math/big"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"carillon/data/ordered"
)

// rowBuilder converts the values of one row of a Parquet or Arrow file to what JSON would give: numbers to json.Number, text to string,
// and dates and times to strings as in ISO 8601. Bytes that are not text stay []byte.
//
// A few bytes of a file can stand for any number of values, so it counts them as they come, and panics beyond the limits of a record.
type rowBuilder struct {
	values int64
	bytes  int64
	err    error // the first value that could not be converted, which makes the row a bad record

	// Padded token IDs and masks repeat one number, which is converted once.
	lastInteger int64
	lastNumber  any
}

func (b *rowBuilder) fail(format string, args ...any) {
	if b.err == nil {
		b.err = fmt.Errorf(format, args...)
	}
}

// addValues counts n values, before they are allocated.
func (b *rowBuilder) addValues(n int64) {
	if n > int64(maxValues)-b.values {
		panic(tooManyValues("row"))
	}
	b.values += n
}

// addBytes counts n bytes of text, before they are copied.
func (b *rowBuilder) addBytes(n int) {
	b.bytes += int64(n)
	if b.bytes > int64(maxRecord) {
		panic(tooLong("row"))
	}
}

func (b *rowBuilder) integer(n int64) any {
	if b.lastNumber == nil || n != b.lastInteger {
		b.lastInteger = n
		b.lastNumber = json.Number(strconv.FormatInt(n, 10))
	}
	return b.lastNumber
}

func unsigned(n uint64) json.Number { return json.Number(strconv.FormatUint(n, 10)) }

// float converts a number of the given bits. NaN becomes nil, because pandas uses it for missing values.
func (b *rowBuilder) float(field string, x float64, bits int) any {
	if math.IsNaN(x) {
		return nil
	}
	if math.IsInf(x, 0) {
		b.fail("field %q is %v, expected a number", field, x)
		return nil
	}
	return json.Number(strconv.FormatFloat(x, 'g', -1, bits))
}

// decimal converts the number x * 10^-scale.
func (b *rowBuilder) decimal(field string, x *big.Int, scale int) any {
	const (
		maxDigits    = 1000 // far above any writer's precision; the time of the conversion grows faster than the length
		bitsPerDigit = 4    // at most
	)
	if x.BitLen() > maxDigits*bitsPerDigit || max(scale, -scale) > maxDigits {
		b.fail("field %q is a decimal number of more than %d digits", field, maxDigits)
		return nil
	}

	digits := new(big.Int).Abs(x).String()
	b.addBytes(len(digits) + max(scale, -scale))

	if scale > 0 {
		digits = strings.Repeat("0", max(scale+1-len(digits), 0)) + digits
		digits = digits[:len(digits)-scale] + "." + digits[len(digits)-scale:]
	} else if x.Sign() != 0 {
		digits += strings.Repeat("0", -scale)
	}

	if x.Sign() < 0 {
		digits = "-" + digits
	}
	return json.Number(digits)
}

// textKind is what a column declares about the bytes of its values.
type textKind int

const (
	textIfValid textKind = iota // nothing: valid UTF-8 is text, and all else is binary data
	textAlways
	textOfJSON
	textNever
)

// kindOfText returns the kind of a column with a feature. isString says whether its type is one for text.
func kindOfText(f feature, isString bool) textKind {
	switch {
	case f.isJSON:
		return textOfJSON
	case isString:
		return textAlways
	}
	return textIfValid
}

// text converts the bytes of a value. The result does not share their memory.
func (b *rowBuilder) text(field string, data []byte, kind textKind) any {
	b.addBytes(len(data))

	switch {
	case kind == textNever:
		return bytes.Clone(data)
	case kind == textOfJSON:
		return b.parseJSON(field, data)
	case utf8.Valid(data):
		return string(data)
	case kind == textIfValid:
		return bytes.Clone(data)
	}

	b.fail("field %q is not UTF-8", field)
	return nil
}

func (b *rowBuilder) parseJSON(field string, data []byte) any {
	value, err := ParseJSON(data)
	if err != nil {
		b.fail("field %q has the type JSON: %w", field, err)
		return nil
	}

	var size recordSize
	size.add(value)
	b.addValues(int64(size.values - 1)) // The value itself has been counted.
	return value
}

// structField returns a field of a struct. All structs of a column have the same keys, so a null may stand for a missing key.
func structField(key string, value any, isNull bool) ordered.Field {
	return ordered.Field{Key: key, Value: value, MayBePadding: isNull}
}

// mapEntry returns an entry of a map, as a field of an object.
func mapEntry(key, value any) ordered.Field { return ordered.Field{Key: fmt.Sprint(key), Value: value} }

// These are the layouts of times. Fractional seconds are omitted if they are zero.
const (
	layoutTime      = time.TimeOnly + ".999999999"
	layoutTimestamp = time.DateTime + ".999999999"
)

const secondsPerDay = 24 * 60 * 60

// instant returns the time that is n units after the start of 1970, in UTC. A unit is a second at most.
func instant(n int64, unit time.Duration) time.Time {
	perSecond := int64(time.Second / unit)
	return time.Unix(n/perSecond, n%perSecond*int64(unit)).UTC()
}

// dateAfter returns the date that is some days after the start of 1970.
func dateAfter(days int64) string {
	return instant(days*secondsPerDay, time.Second).Format(time.DateOnly)
}
