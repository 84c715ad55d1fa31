package records

import (
	"encoding/json"
	"fmt"
	"math"
	"math/big"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/format"
)

// scalar converts a column's value to what JSON would give: numbers to json.Number, text to
// string, and dates and times to strings as in ISO 8601. Bytes that are not text stay []byte.
func scalar(c *parquet.Column, v parquet.Value) (any, error) {
	if v.IsNull() {
		return nil, nil
	}

	logical := c.Type().LogicalType()
	if logical != nil {
		switch t := logical.Value.(type) {
		case *format.DecimalType:
			return decimal(v, int(t.Scale)), nil
		case *format.IntType:
			if !t.IsSigned {
				return json.Number(unsigned(v)), nil
			}
		case *format.UUIDType:
			return fmt.Sprintf("%x", v.Bytes()), nil
		case *format.DateType:
			return time.Unix(int64(v.Int32())*secondsPerDay, 0).UTC().Format(time.DateOnly), nil
		case *format.TimeType:
			return instant(v, t.Unit).Format(time.TimeOnly + fraction), nil
		case *format.TimestampType:
			return instant(v, t.Unit).Format(time.DateTime + fraction), nil
		}
	}

	switch v.Kind() {
	case parquet.Boolean:
		return v.Boolean(), nil
	case parquet.Int32:
		return json.Number(strconv.Itoa(int(v.Int32()))), nil
	case parquet.Int64:
		return json.Number(strconv.FormatInt(v.Int64(), 10)), nil
	case parquet.Int96:
		// Spark's timestamps consist of the nanoseconds of the day, and the Julian day.
		const epoch = 2440588 // the Julian day of 1970-01-01
		x := v.Int96()
		days := int64(x[2]) - epoch
		nanoseconds := int64(x[1])<<32 | int64(x[0])
		return time.Unix(days*secondsPerDay, nanoseconds).UTC().Format(time.DateTime + fraction), nil
	case parquet.Float:
		return jsonNumber(c, float64(v.Float()), 32)
	case parquet.Double:
		return jsonNumber(c, v.Double(), 64)
	case parquet.ByteArray:
		return utf8Text(c, v.ByteArray(), logical != nil)
	}
	return append([]byte(nil), v.Bytes()...), nil
}

const (
	secondsPerDay = 24 * 60 * 60
	fraction      = ".999999999" // time layout for fractional seconds, which are omitted if zero
)

// instant returns the time that is v units after the start of 1970, in UTC.
func instant(v parquet.Value, unit format.TimeUnit) time.Time {
	n := v.Int64()
	step := unit.Value.Duration()
	perSecond := int64(time.Second / step)
	return time.Unix(n/perSecond, n%perSecond*int64(step)).UTC()
}

// jsonNumber converts x to a json.Number. NaN becomes nil, because pandas uses it for missing values.
func jsonNumber(c *parquet.Column, x float64, bits int) (any, error) {
	if math.IsNaN(x) {
		return nil, nil
	}
	if math.IsInf(x, 0) {
		return nil, fmt.Errorf("field %q is %v, expected a number", c.Name(), x)
	}
	return json.Number(strconv.FormatFloat(x, 'g', -1, bits)), nil
}

// utf8Text converts the bytes of a Parquet value to a string. annotated says that the column declares a logical type,
// such as STRING. In that case invalid UTF-8 is an error. Otherwise it is taken for binary data, and stays []byte.
func utf8Text(c *parquet.Column, data []byte, annotated bool) (any, error) {
	switch {
	case utf8.Valid(data):
		return string(data), nil
	case annotated:
		return nil, fmt.Errorf("field %q is not UTF-8", c.Name())
	}
	return append([]byte(nil), data...), nil
}

func unsigned(v parquet.Value) string {
	if v.Kind() == parquet.Int32 {
		return strconv.FormatUint(uint64(v.Uint32()), 10)
	}
	return strconv.FormatUint(v.Uint64(), 10)
}

// decimal returns the decimal number v * 10^-scale.
func decimal(v parquet.Value, scale int) json.Number {
	var x big.Int
	switch v.Kind() {
	case parquet.Int32:
		x.SetInt64(int64(v.Int32()))
	case parquet.Int64:
		x.SetInt64(v.Int64())
	default:
		// The bytes are a big-endian integer in two's complement.
		data := v.Bytes()
		x.SetBytes(data)
		if len(data) > 0 && data[0] >= 0x80 {
			x.Sub(&x, new(big.Int).Lsh(big.NewInt(1), uint(len(data))*8))
		}
	}

	digits := new(big.Int).Abs(&x).String()
	if scale > 0 {
		digits = strings.Repeat("0", max(scale+1-len(digits), 0)) + digits
		digits = digits[:len(digits)-scale] + "." + digits[len(digits)-scale:]
	}
	if x.Sign() < 0 {
		digits = "-" + digits
	}
	return json.Number(digits)
}
