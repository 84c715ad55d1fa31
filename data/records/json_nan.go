package records

import (
	"bytes"
	"iter"
)

// withoutNaN replaces NaN, Infinity and -Infinity by null, which is how pandas reads them.
// They are not JSON, but Python writes them.
func withoutNaN(data []byte) []byte {
	plain := make([]byte, 0, len(data))
	for _, part := range partsWithoutNaN(data) {
		plain = append(plain, part...)
	}
	return plain
}

// offsetWithNaN converts an offset in withoutNaN(data) to one in data.
func offsetWithNaN(data []byte, offset int) int {
	for at, part := range partsWithoutNaN(data) {
		if offset < len(part) {
			return at + offset
		}
		offset -= len(part)
	}
	return len(data)
}

// partsWithoutNaN yields the parts of withoutNaN(data), each after its offset in data.
func partsWithoutNaN(data []byte) iter.Seq2[int, []byte] {
	null := []byte("null")

	return func(yield func(int, []byte) bool) {
		for at := 0; at < len(data); {
			part := null
			n := lenNaN(data[at:])
			if n == 0 {
				n = lenStringOrByte(data[at:])
				part = data[at : at+n]
			}

			if !yield(at, part) {
				return
			}
			at += n
		}
	}
}

// lenStringOrByte returns the length of the string literal that data starts with, or 1 if it starts with something else.
func lenStringOrByte(data []byte) int {
	if data[0] != '"' {
		return 1
	}

	for i := 1; i < len(data); i++ {
		switch data[i] {
		case '\\':
			i++ // Skip the escaped character.
		case '"':
			return i + 1
		}
	}
	return len(data)
}

// lenNaN returns the length of the NaN or infinity that data starts with, or 0.
func lenNaN(data []byte) int {
	for _, literal := range []string{"NaN", "Infinity", "-Infinity"} {
		if bytes.HasPrefix(data, []byte(literal)) {
			return len(literal)
		}
	}
	return 0
}
