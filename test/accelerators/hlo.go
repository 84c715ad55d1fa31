//go:build cgo && linux && amd64

package main

import (
	"encoding/json"
	"slices"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoregistry"
)

// module is an optimized program: the part of XLA's HloModuleProto that costs depend on.
type module struct {
	Computations []*computation
	Entry        json.Number `json:"entryComputationId"`
}

type computation struct {
	ID           json.Number
	Instructions []*instruction
}

type instruction struct {
	ID               json.Number
	Opcode           string
	Shape            shape
	OperandIDs       []json.Number
	Called           []json.Number `json:"calledComputationIds"`
	ParameterNumber  json.Number
	CustomCallTarget string
	BackendConfig    []byte // JSON

	operands []*instruction
	fused    []*instruction // the instructions inside a fusion
}

type shape struct {
	ElementType string
	Dimensions  []json.Number
	TupleShapes []shape
}

// parseModule reads a HloModuleProtoWithConfig. go-xla has registered that type, but does not export it.
func parseModule(data []byte) (module, error) {
	t, err := protoregistry.GlobalTypes.FindMessageByName("xla.HloModuleProtoWithConfig")
	if err != nil {
		return module{}, err
	}

	message := t.New().Interface()
	if err := proto.Unmarshal(data, message); err != nil {
		return module{}, err
	}
	data, err = protojson.MarshalOptions{EmitDefaultValues: true}.Marshal(message)
	if err != nil {
		return module{}, err
	}

	var parsed struct{ HloModule module }
	if err := json.Unmarshal(data, &parsed); err != nil {
		return module{}, err
	}
	parsed.HloModule.link()
	return parsed.HloModule, nil
}

// link resolves the ids of operands and fused computations. An operand always precedes the instructions that use it.
func (m module) link() {
	for _, c := range m.Computations {
		byID := map[json.Number]*instruction{}
		for _, in := range c.Instructions {
			byID[in.ID] = in
			for _, id := range in.OperandIDs {
				in.operands = append(in.operands, byID[id])
			}
			if in.Opcode == "fusion" {
				in.fused = m.computation(in.Called[0]).Instructions
			}
		}
	}
}

func (m module) computation(id json.Number) *computation {
	return m.Computations[slices.IndexFunc(m.Computations, func(c *computation) bool { return c.ID == id })]
}

// first returns the first element of a tuple, and any other shape unchanged.
func (s shape) first() shape {
	if len(s.TupleShapes) > 0 {
		return s.TupleShapes[0]
	}
	return s
}

func (s shape) dim(axis int) float64 {
	n, _ := s.Dimensions[axis].Float64()
	return n
}

func (s shape) elements() float64 {
	n := 1.0
	for axis := range s.Dimensions {
		n *= s.dim(axis)
	}
	return n
}

var elementBytes = map[string]float64{
	"PRED": 1, "S8": 1, "U8": 1, "BF16": 2, "S16": 2, "U16": 2, "F32": 4, "S32": 4, "U32": 4, "F64": 8, "S64": 8, "U64": 8,
}

func (s shape) bytes() float64 {
	n := elementBytes[s.ElementType] * s.elements()
	for _, inner := range s.TupleShapes {
		n += inner.bytes()
	}
	return n
}
