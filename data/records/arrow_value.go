package records

import (
	"encoding/hex"
	"fmt"
	"math/big"
	"time"
	"unsafe"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"carillon/data/ordered"
)

// arrowColumn converts value i of an array. Equal values give the same result as in Parquet.
type arrowColumn func(b *rowBuilder, i int) any

// checkArrowField returns an error if a field, or one inside it, has a type that records lack. Parquet lacks these too.
func checkArrowField(field arrow.Field) error {
	if err := checkFieldName(field.Name); err != nil {
		return brokenError("Arrow", err)
	}

	switch t := field.Type.(type) {
	case arrow.UnionType, *arrow.RunEndEncodedType, *arrow.MonthIntervalType, *arrow.DayTimeIntervalType, *arrow.MonthDayNanoIntervalType:
		return fmt.Errorf("field %q has the Arrow type %s, which is not supported: convert or remove it", field.Name, t.Name())
	case *arrow.DictionaryType:
		return checkArrowField(arrow.Field{Name: field.Name, Type: t.ValueType})
	case arrow.NestedType:
		for _, inner := range t.Fields() {
			if err := checkArrowField(inner); err != nil {
				return err
			}
		}
	}
	return nil
}

// arrowColumnOf returns the conversion for the values of a field. name is the field's name in errors.
func arrowColumnOf(values arrow.Array, field arrow.Field, name string, f feature) arrowColumn {
	if _, isAllNull := values.(*array.Null); isAllNull {
		return func(*rowBuilder, int) any { return nil }
	}

	convert := arrowConversion(values, field, name, f)
	if values.NullN() == 0 {
		return convert
	}

	return func(b *rowBuilder, i int) any {
		if values.IsNull(i) {
			return nil
		}
		return convert(b, i)
	}
}

// arrowConversion is arrowColumnOf for values that are not null.
func arrowConversion(values arrow.Array, field arrow.Field, name string, f feature) arrowColumn {
	switch a := values.(type) {
	case *array.Struct:
		return arrowStruct(a, f)
	case *array.Map:
		return arrowMap(a, name, f)
	case array.ListLike:
		return arrowList(a, name, f)
	case *array.Dictionary:
		entry := arrowColumnOf(a.Dictionary(), field, name, f)
		return func(b *rowBuilder, i int) any { return entry(b, a.GetValueIndex(i)) }

	case interface{ Value(int) string }:
		kind := kindOfText(f, true)
		return func(b *rowBuilder, i int) any {
			text := a.Value(i)
			return b.text(name, unsafe.Slice(unsafe.StringData(text), len(text)), kind) // The bytes are only read, and copied once.
		}
	case *array.FixedSizeBinary:
		if extensionOf(field) == "arrow.uuid" {
			return func(_ *rowBuilder, i int) any { return hex.EncodeToString(a.Value(i)) }
		}
		return func(b *rowBuilder, i int) any { return b.text(name, a.Value(i), textNever) }
	case interface{ Value(int) []byte }:
		kind := kindOfText(f, false)
		return func(b *rowBuilder, i int) any { return b.text(name, a.Value(i), kind) }

	case *array.Boolean:
		return func(_ *rowBuilder, i int) any { return a.Value(i) }
	case *array.Int8:
		return arrowIntegers(a.Value)
	case *array.Int16:
		return arrowIntegers(a.Value)
	case *array.Int32:
		return arrowIntegers(a.Value)
	case *array.Int64:
		return arrowIntegers(a.Value)
	case *array.Uint8:
		return arrowIntegers(a.Value)
	case *array.Uint16:
		return arrowIntegers(a.Value)
	case *array.Uint32:
		return arrowIntegers(a.Value)
	case *array.Uint64:
		return func(_ *rowBuilder, i int) any { return unsigned(a.Value(i)) }

	case *array.Float16:
		return func(b *rowBuilder, i int) any { return b.float(name, float64(a.Value(i).Float32()), 32) }
	case *array.Float32:
		return func(b *rowBuilder, i int) any { return b.float(name, float64(a.Value(i)), 32) }
	case *array.Float64:
		return func(b *rowBuilder, i int) any { return b.float(name, a.Value(i), 64) }

	case *array.Decimal32:
		return arrowDecimals(a, name, func(i int) *big.Int { return big.NewInt(int64(a.Value(i))) })
	case *array.Decimal64:
		return arrowDecimals(a, name, func(i int) *big.Int { return big.NewInt(int64(a.Value(i))) })
	case *array.Decimal128:
		return arrowDecimals(a, name, func(i int) *big.Int { return a.Value(i).BigInt() })
	case *array.Decimal256:
		return arrowDecimals(a, name, func(i int) *big.Int { return a.Value(i).BigInt() })

	case *array.Duration:
		return arrowIntegers(a.Value)
	case *array.Date32:
		return func(_ *rowBuilder, i int) any { return dateAfter(int64(a.Value(i))) }
	case *array.Date64:
		return arrowTimes(a.Value, arrow.Millisecond, time.DateOnly)
	case *array.Time32:
		return arrowTimes(a.Value, a.DataType().(*arrow.Time32Type).Unit, layoutTime)
	case *array.Time64:
		return arrowTimes(a.Value, a.DataType().(*arrow.Time64Type).Unit, layoutTime)
	case *array.Timestamp:
		return arrowTimes(a.Value, a.DataType().(*arrow.TimestampType).Unit, layoutTimestamp)
	}

	panic(fmt.Errorf("field %q has the unknown type %s", name, values.DataType().Name()))
}

func arrowIntegers[T int8 | int16 | int32 | ~int64 | uint8 | uint16 | uint32](value func(int) T) arrowColumn {
	return func(b *rowBuilder, i int) any { return b.integer(int64(value(i))) }
}

func arrowDecimals(a arrow.Array, name string, unscaled func(int) *big.Int) arrowColumn {
	scale := int(a.DataType().(arrow.DecimalType).GetScale())
	return func(b *rowBuilder, i int) any { return b.decimal(name, unscaled(i), scale) }
}

func arrowTimes[T ~int32 | ~int64](value func(int) T, unit arrow.TimeUnit, layout string) arrowColumn {
	return func(_ *rowBuilder, i int) any { return instant(int64(value(i)), unit.Multiplier()).Format(layout) }
}

func arrowStruct(a *array.Struct, f feature) arrowColumn {
	fields := a.DataType().(*arrow.StructType).Fields()
	members := make([]arrowColumn, len(fields))
	for k, field := range fields {
		members[k] = arrowColumnOf(a.Field(k), field, field.Name, f.fields[field.Name])
	}

	return func(b *rowBuilder, i int) any {
		b.addValues(int64(len(members)))

		object := make(ordered.Object, len(members))
		for k, member := range members {
			isNull := fields[k].Type.ID() == arrow.NULL || a.Field(k).IsNull(i)
			object[k] = structField(fields[k].Name, member(b, i), isNull)
		}
		return object
	}
}

func arrowList(a array.ListLike, name string, f feature) arrowColumn {
	item := arrowColumnOf(a.ListValues(), a.DataType().(arrow.ListLikeType).ElemField(), name, f.item())

	return func(b *rowBuilder, i int) any {
		start, length := arrowItems(b, a, i)

		list := make([]any, length)
		for k := range list {
			list[k] = item(b, start+k)
		}
		return list
	}
}

func arrowMap(a *array.Map, name string, f feature) arrowColumn {
	t := a.DataType().(*arrow.MapType)
	key := arrowColumnOf(a.Keys(), t.KeyField(), name, feature{})
	value := arrowColumnOf(a.Items(), t.ItemField(), name, f.item())

	return func(b *rowBuilder, i int) any {
		start, length := arrowItems(b, a, i)

		object := make(ordered.Object, length)
		for k := range object {
			object[k] = mapEntry(key(b, start+k), value(b, start+k))
		}
		return object
	}
}

// arrowItems returns where the elements of list i are among those of all lists, and counts them.
func arrowItems(b *rowBuilder, a array.ListLike, i int) (start, length int) {
	from, to := a.ValueOffsets(i)
	if from < 0 || to < from || to > int64(a.ListValues().Len()) {
		panic("a list is outside of its column")
	}

	b.addValues(to - from)
	return int(from), int(to - from)
}
