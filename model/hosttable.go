package model

import (
	"github.com/gomlx/compute"
	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/internal/safetensors"
	"carillon/job/rng"
	"carillon/nn"
)

// This file implements nn.Params.TokenRows, which keeps a frozen embedding table off the device. The table stays in its
// memory-mapped file. The host looks up the rows for a batch's tokens, and passes only those to the program.

// rowsShape returns the shape of the table rows that a pass looks up. A generation step has one token per text.
func rowsShape(key programKey, table nn.Decl) shapes.Shape {
	return shapes.Make(dtypes.Float32, key.Rows, max(key.Tokens, 1), table.Shape[1])
}

// hostRows adds a program input for the looked-up rows of a table. It leaves a nil placeholder in program.frozen, which
// pass.execute fills for each batch.
func (b *unitGraph) hostRows(table nn.Decl) *Node {
	b.program.hostTable = &table
	b.program.frozen = append(b.program.frozen, nil)
	return Parameter(b.graph, "rows", rowsShape(b.key.programKey, table))
}

// hostRows looks up the pass's tokens in a table, and uploads these rows to the device.
func (r *pass) hostRows(table nn.Decl) (compute.Buffer, error) {
	m := r.session.model
	width := table.Shape[1]
	rows := make([]float32, len(r.tokens)*width)

	for i, token := range r.tokens {
		if err := m.readRow(table, int(token), rows[i*width:][:width]); err != nil {
			return nil, err
		}
	}

	return m.compute.BufferFromFlatData(0, rows, rowsShape(r.key, table))
}

// readRow reads one row of a table into dst. The first call opens the model's files.
func (m *Model) readRow(table nn.Decl, row int, dst []float32) (err error) {
	if m.options.ReinitWeights {
		// There is no file to read, so draw the row at random. Only benchmarks use a frozen table with random weights.
		table.Init(rng.NewKey(m.options.Seed, rng.ForInit, rng.HashName(table.Name)+uint64(row)), dst)
		return nil
	}

	m.mu.Lock()
	defer m.mu.Unlock()

	if m.files == nil {
		if m.files, err = safetensors.OpenDir(m.dir); err != nil {
			return err
		}
	}
	return m.files.Row(m.tensors[table.Name], row, dst)
}
