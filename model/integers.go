package model

import (
	"fmt"

	"github.com/gomlx/compute"
	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/backend"
	"carillon/backend/kernels"
	"carillon/model/precision"
	"carillon/nn"
)

// With the setting int16, training multiplies by the frozen weights of linear layers in 16-bit integers. Each such matrix then has two
// packed forms beside its float32 values, which all other passes read.

// hasIntegers reports whether the backend can multiply in integers. Until one is chosen, a model is analyzed for a CPU.
func (m *Model) hasIntegers() bool {
	if m.isOnlyAnalyzed {
		return m.backendKind == "" || m.backendKind == backend.CPU
	}
	return m.backendKind == backend.CPU && m.engine.AddsInOrder()
}

// packedShapes returns the shapes of a matrix's nn.Integers: the plain form, and the transposed one.
func packedShapes(d nn.Decl) []shapes.Shape {
	rows := d.Shape[0]
	columns := d.Shape[1]
	return []shapes.Shape{
		shapes.Make(dtypes.Int32, kernels.PackedSize(columns, rows)),
		shapes.Make(dtypes.Int32, kernels.PackedSize(rows, columns)),
	}
}

// chooseIntegers decides which frozen parameters training multiplies by in integers.
func (s *Session) chooseIntegers(o outline) {
	s.inIntegers = map[string]bool{}

	for _, d := range o.decls {
		if s.task.int16 && d.Key == "" && o.params.MayUseIntegers(d.Name) {
			s.inIntegers[d.Name] = true
			for _, shape := range packedShapes(d) {
				s.integerBytes += int64(shape.ByteSize())
			}
		}
	}
}

// addIntegers creates the inputs for the packed forms of the frozen parameter w, if the program needs them.
func (b *unitGraph) addIntegers(d nn.Decl, w *Node) {
	isTraining := b.key.kind == gradients && !b.key.validates
	if !isTraining || !b.session.inIntegers[d.Name] {
		return
	}

	inputs := b.frozenInputs(packedShapes(d))
	nn.UseIntegers(w, nn.Integers{Plain: inputs[0], Transposed: inputs[1]})

	if m := b.session.model; !m.isOnlyAnalyzed {
		packed, err := m.packed(d)
		if err != nil {
			panic(err)
		}
		b.program.frozen = append(b.program.frozen, packed...)
	}
}

// packed returns the buffers for packedShapes. It packs a matrix on first use, so a session that never trains needs no memory for them.
func (m *Model) packed(d nn.Decl) ([]compute.Buffer, error) {
	m.mu.Lock()
	defer m.mu.Unlock()

	key := bufferKey{name: d.Name, isPacked: true}
	if m.buffers[key] != nil {
		return m.buffers[key], nil
	}

	pack := func(g *Graph, in []*Node) (forms []*Node) {
		for _, transposed := range []bool{false, true} {
			form, err := g.Backend().(nn.IntegerKernels).PackIntegers(in[0], transposed)
			if err != nil {
				panic(err)
			}
			forms = append(forms, form)
		}
		return forms
	}

	packed, err := m.programs.Run("pack integers", m.buffers[bufferKey{name: d.Name, format: precision.Float32}], pack)
	if err != nil {
		return nil, fmt.Errorf("round %s to integers: %w", d.Name, oneLine{error: err})
	}

	m.buffers[key] = packed
	return packed, nil
}

// gradientKey returns the kind of pass for a training or a validation batch. Without int16, they share their programs.
func (s *Session) gradientKey(validates bool) programKey {
	return programKey{kind: gradients, validates: validates && s.task.int16}
}
