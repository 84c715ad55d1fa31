package model

import (
	"carillon/backend"
	"carillon/model/precision"
	"carillon/nn"
)

// Footprint is the memory that weights take in inference, in bytes.
type Footprint struct {
	OnCPU    int64
	OnDevice int64 // on a GPU or TPU, which keeps matrices in the type of their file
}

// Plus returns the sum of two footprints.
func (f Footprint) Plus(other Footprint) Footprint {
	return Footprint{OnCPU: f.OnCPU + other.OnCPU, OnDevice: f.OnDevice + other.OnDevice}
}

// FootprintIn returns the footprint of the unquantized model in dir.
func FootprintIn(dir string) (total Footprint, _ error) {
	m, err := openForGraphs(dir, Options{})
	if err != nil {
		return total, err
	}
	defer m.compute.Finalize()

	for _, d := range m.params {
		total = total.Plus(m.footprintOf(d))
	}
	return total, nil
}

func (m *Model) footprintOf(d nn.Decl) Footprint {
	return Footprint{
		OnCPU:    precision.Bytes(m.formatOn(backend.CPU, d, false), d.Shape),
		OnDevice: precision.Bytes(m.formatOn(backend.CUDA, d, false), d.Shape),
	}
}
