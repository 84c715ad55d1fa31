package records

import (
	"encoding/hex"
	"math/big"
	"time"

	"github.com/apache/arrow-go/v18/arrow/float16"
	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/format"
)

// parquetScalar converts a value of a leaf column that is not null.
type parquetScalar func(b *rowBuilder, v parquet.Value) any

// scalarOf returns the conversion for a leaf column. field is its name in errors.
func scalarOf(c *parquet.Column, field string, f feature) parquetScalar {
	logical := c.Type().LogicalType()
	if logical != nil {
		switch t := logical.Value.(type) {
		case *format.JsonType:
			f.isJSON = true
		case *format.DecimalType:
			return func(b *rowBuilder, v parquet.Value) any { return b.decimal(field, unscaled(v), int(t.Scale)) }
		case *format.IntType:
			if !t.IsSigned {
				return parquetUnsigned
			}
		case *format.Float16Type:
			return func(b *rowBuilder, v parquet.Value) any {
				return b.float(field, float64(float16.FromLEBytes(v.Bytes()).Float32()), 32)
			}
		case *format.UUIDType:
			return func(_ *rowBuilder, v parquet.Value) any { return hex.EncodeToString(v.Bytes()) }
		case *format.DateType:
			return func(_ *rowBuilder, v parquet.Value) any { return dateAfter(int64(v.Int32())) }
		case *format.TimeType:
			return parquetTime(t.Unit, layoutTime)
		case *format.TimestampType:
			return parquetTime(t.Unit, layoutTimestamp)
		}
	}

	kind := textNever
	switch c.Type().Kind() {
	case parquet.Boolean:
		return func(_ *rowBuilder, v parquet.Value) any { return v.Boolean() }
	case parquet.Int32:
		return func(b *rowBuilder, v parquet.Value) any { return b.integer(int64(v.Int32())) }
	case parquet.Int64:
		return func(b *rowBuilder, v parquet.Value) any { return b.integer(v.Int64()) }
	case parquet.Int96:
		return sparkTimestamp
	case parquet.Float:
		return func(b *rowBuilder, v parquet.Value) any { return b.float(field, float64(v.Float()), 32) }
	case parquet.Double:
		return func(b *rowBuilder, v parquet.Value) any { return b.float(field, v.Double(), 64) }
	case parquet.ByteArray:
		kind = kindOfText(f, logical != nil)
	}
	return func(b *rowBuilder, v parquet.Value) any { return b.text(field, v.ByteArray(), kind) }
}

func parquetUnsigned(_ *rowBuilder, v parquet.Value) any {
	if v.Kind() == parquet.Int32 {
		return unsigned(uint64(v.Uint32()))
	}
	return unsigned(v.Uint64())
}

func parquetTime(unit format.TimeUnit, layout string) parquetScalar {
	return func(_ *rowBuilder, v parquet.Value) any {
		return instant(v.Int64(), unit.Value.Duration()).Format(layout)
	}
}

// sparkTimestamp converts the nanoseconds of the day, and the Julian day.
func sparkTimestamp(_ *rowBuilder, v parquet.Value) any {
	const epoch = 2440588 // the Julian day of 1970-01-01

	x := v.Int96()
	days := int64(x[2]) - epoch
	nanoseconds := int64(x[1])<<32 | int64(x[0])
	return time.Unix(days*secondsPerDay, nanoseconds).UTC().Format(layoutTimestamp)
}

// unscaled returns the digits of a decimal number, as an integer.
func unscaled(v parquet.Value) *big.Int {
	switch v.Kind() {
	case parquet.Int32:
		return big.NewInt(int64(v.Int32()))
	case parquet.Int64:
		return big.NewInt(v.Int64())
	}

	// The bytes are a big-endian integer in two's complement.
	data := v.Bytes()
	x := new(big.Int).SetBytes(data)
	if len(data) > 0 && data[0] >= 0x80 {
		x.Sub(x, new(big.Int).Lsh(big.NewInt(1), uint(len(data))*8))
	}
	return x
}
