package ordered

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"math"
	"sync"
)

// Limits bound the stack and the memory that a parsed value takes.
type Limits struct {
	Depth  int // levels of arrays and objects
	Values int // values at all levels
}

// ParsePrefix returns these errors for a value that exceeds its Limits.
var (
	ErrTooDeep       = errors.New("the JSON is nested too deeply")
	ErrTooManyValues = errors.New("the JSON has too many values")
)

// Parse parses data, which must be valid JSON. An object becomes an Object, an array a []any, and a number a json.Number.
func Parse(data []byte) any {
	unlimited := Limits{Depth: math.MaxInt, Values: math.MaxInt}
	v, _, _ := ParsePrefix(data, unlimited, jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	return v
}

// ParsePrefix parses the JSON value that data starts with, into the types of Parse. n is the number of bytes up to its end. Errors
// other than those of the limits are a jsontext.Decoder's.
func ParsePrefix(data []byte, limits Limits, options ...jsontext.Options) (v any, n int, err error) {
	p := parsers.Get().(*parser)
	defer parsers.Put(p)

	p.left = limits
	p.input = *bytes.NewBuffer(data) // The decoder reads a bytes.Buffer in place.
	p.decoder.Reset(&p.input, options...)

	v, err = p.value()
	if err != nil {
		return nil, 0, err
	}
	return v, int(p.decoder.InputOffset()), nil
}

// parsers are reused, because a new decoder allocates more than a short record does.
var parsers = sync.Pool{New: func() any { return new(parser) }}

type parser struct {
	input   bytes.Buffer
	decoder jsontext.Decoder
	left    Limits // Values counts down
}

func (p *parser) value() (any, error) {
	token, err := p.decoder.ReadToken()
	if err != nil {
		return nil, err
	}

	p.left.Values--
	if p.left.Values < 0 {
		return nil, ErrTooManyValues
	}
	if p.decoder.StackDepth() > p.left.Depth {
		return nil, ErrTooDeep
	}

	switch byte(token.Kind()) {
	case '[':
		return p.list()
	case '{':
		return p.object()
	case '"':
		return token.String(), nil
	case '0':
		return json.Number(token.String()), nil
	case 'n':
		return nil, nil
	}
	return token.Bool(), nil
}

// list reads the rest of an array.
func (p *parser) list() ([]any, error) {
	list := []any{}
	for p.decoder.PeekKind() != ']' {
		item, err := p.value()
		if err != nil {
			return nil, err
		}
		list = append(list, item)
	}

	_, err := p.decoder.ReadToken()
	return list, err
}

// object reads the rest of an object.
func (p *parser) object() (Object, error) {
	object := Object{}
	for {
		token, err := p.decoder.ReadToken()
		if err != nil {
			return nil, err
		}
		if token.Kind() == '}' {
			return object, nil
		}

		key := token.String()
		value, err := p.value()
		if err != nil {
			return nil, err
		}
		object = append(object, Field{Key: key, Value: value})
	}
}
