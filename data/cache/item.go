package cache

import (
	"encoding/binary"
	"slices"
)

// Encoder builds an item from numbers and strings, which a Decoder returns in the same order. For the millions of small items of
// a dataset, gob would be several times slower.
type Encoder struct{ b []byte }

// Reset begins the next item.
func (e *Encoder) Reset() { e.b = e.b[:0] }

// Item returns the item, which is valid until Reset.
func (e *Encoder) Item() []byte { return e.b }

// Int appends a number.
func (e *Encoder) Int(n int) { e.b = binary.AppendVarint(e.b, int64(n)) }

// Int32 appends a number.
func (e *Encoder) Int32(n int32) { e.Int(int(n)) }

// Int32s appends a slice of numbers, as EncodeSlice would. It has its own loop, because every token passes through it.
func (e *Encoder) Int32s(numbers []int32) {
	if numbers == nil {
		e.Int(-1)
		return
	}

	const usualSize = 3 // of a token id

	b := binary.AppendVarint(slices.Grow(e.b, usualSize*len(numbers)), int64(len(numbers)))
	for _, n := range numbers {
		b = binary.AppendVarint(b, int64(n))
	}
	e.b = b
}

// Bool appends a truth value.
func (e *Encoder) Bool(b bool) {
	if b {
		e.Int(1)
	} else {
		e.Int(0)
	}
}

// Text appends a string.
func (e *Encoder) Text(s string) {
	e.Int(len(s))
	e.b = append(e.b, s...)
}

// EncodeSlice appends a slice, by calling encode for each element. A nil slice and an empty one stay different.
func EncodeSlice[T any](e *Encoder, slice []T, encode func(T)) {
	if slice == nil {
		e.Int(-1)
		return
	}

	e.Int(len(slice))
	for _, element := range slice {
		encode(element)
	}
}

// Decoder reads an item. It trusts the bytes, because this program has written them, and their checksum is right.
type Decoder struct{ rest string }

// NewDecoder returns a decoder for an item. All strings that it returns share one copy of the item.
func NewDecoder(item []byte) *Decoder { return &Decoder{rest: string(item)} }

// Int reads a number.
func (d *Decoder) Int() (n int) {
	n, d.rest = cutVarint(d.rest)
	return n
}

// cutVarint is binary.Varint for a string.
func cutVarint(s string) (n int, rest string) {
	var zigzag uint64
	for i := 0; ; i++ {
		b := s[i]
		zigzag |= uint64(b&0x7F) << (7 * i)
		if b < 0x80 {
			return int(zigzag>>1) ^ -int(zigzag&1), s[i+1:]
		}
	}
}

// Int32 reads a number.
func (d *Decoder) Int32() int32 { return int32(d.Int()) }

// Int32s reads a slice of numbers, as DecodeSlice would. It has its own loop, because every token passes through it.
func (d *Decoder) Int32s() []int32 {
	length := d.Int()
	if length < 0 {
		return nil
	}

	numbers := make([]int32, length)
	rest := d.rest
	for i := range numbers {
		var n int
		n, rest = cutVarint(rest)
		numbers[i] = int32(n)
	}

	d.rest = rest
	return numbers
}

// Bool reads a truth value.
func (d *Decoder) Bool() bool { return d.Int() != 0 }

// Text reads a string.
func (d *Decoder) Text() string {
	n := d.Int()
	s := d.rest[:n]
	d.rest = d.rest[n:]
	return s
}

// DecodeSlice reads a slice, by calling decode for each element.
func DecodeSlice[T any](d *Decoder, decode func() T) []T {
	length := d.Int()
	if length < 0 {
		return nil
	}

	slice := make([]T, length)
	for i := range slice {
		slice[i] = decode()
	}
	return slice
}
