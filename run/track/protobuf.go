package track

import (
	"math"

	"google.golang.org/protobuf/encoding/protowire"
)

// message is an encoded protocol buffer. Like append, the methods that add a field return the longer message.
type message []byte

func (m message) withBytes(field protowire.Number, value []byte) message {
	return protowire.AppendBytes(protowire.AppendTag(m, field, protowire.BytesType), value)
}

func (m message) withString(field protowire.Number, value string) message {
	return m.withBytes(field, []byte(value))
}

func (m message) withVarint(field protowire.Number, value uint64) message {
	return protowire.AppendVarint(protowire.AppendTag(m, field, protowire.VarintType), value)
}

func (m message) withFloat(field protowire.Number, value float32) message {
	return protowire.AppendFixed32(protowire.AppendTag(m, field, protowire.Fixed32Type), math.Float32bits(value))
}

func (m message) withDouble(field protowire.Number, value float64) message {
	return protowire.AppendFixed64(protowire.AppendTag(m, field, protowire.Fixed64Type), math.Float64bits(value))
}

// all returns the values of a repeated field, without their tags and lengths. It stops where the message is malformed.
func (m message) all(field protowire.Number) (values []message) {
	for {
		number, kind, size := protowire.ConsumeField(m)
		if size < 0 {
			return values
		}

		if number == field {
			_, _, tagSize := protowire.ConsumeTag(m)
			value := m[tagSize:size]
			if kind == protowire.BytesType {
				value, _ = protowire.ConsumeBytes(value)
			}
			values = append(values, value)
		}

		m = m[size:]
	}
}

// get returns the value at a path of nested fields, or nil.
func (m message) get(path ...protowire.Number) message {
	for _, field := range path {
		values := m.all(field)
		if len(values) == 0 {
			return nil
		}
		m = values[0]
	}
	return m
}
