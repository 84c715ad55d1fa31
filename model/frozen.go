package model

import (
	"fmt"
	"slices"

	"github.com/gomlx/compute"
	"github.com/gomlx/compute/shapes"

	"carillon/backend"
	"carillon/backend/offload"
	"carillon/internal/parallel"
	"carillon/internal/safetensors"
	"carillon/model/devicechecksum"
	"carillon/model/precision"
	"carillon/nn"
)

// bufferKey identifies a frozen parameter on the device.
type bufferKey struct {
	name     string
	format   precision.Format
	isPacked bool // whether these are its integers (integers.go), which have no format
}

// formatOf returns the format in which the backend stores a frozen parameter. bf16 is the job's setting of that name.
func (m *Model) formatOf(d nn.Decl, bf16 bool) precision.Format {
	return m.formatOn(m.backendKind, d, bf16)
}

func (m *Model) formatOn(kind string, d nn.Decl, bf16 bool) precision.Format {
	isFrozen := d.Key == ""

	// A device keeps a matrix in the type of its file. That rounds nothing, and the matmuls still use float32.
	asStored := backend.IsDevice(kind) && d.Matrix && isFrozen

	switch quantized := precision.Quantized(m.options.Bits); {
	case quantized != nil && d.InBlock && isFrozen:
		return quantized
	case bf16 && d.Matrix, asStored && m.stored[d.Name] == safetensors.BF16:
		return precision.BFloat16
	case asStored && m.stored[d.Name] == safetensors.F16:
		return precision.Float16
	}
	return precision.Float32
}

// moveFrozen moves frozen parameters to the device, where all sessions share them. It reads and converts one parameter
// at a time, so that the host never needs a float32 copy of the whole model.
func (m *Model) moveFrozen(decls []nn.Decl, bf16 bool) error {
	m.mu.Lock()
	defer m.mu.Unlock()

	missing := slices.DeleteFunc(slices.Clone(decls), func(d nn.Decl) bool {
		isOnDevice := m.buffers[bufferKey{name: d.Name, format: m.formatOf(d, bf16)}] != nil
		isTrained := d.Key != ""
		return isOnDevice || isTrained || d.PerToken
	})
	if m.canShare(bf16) {
		missing, m.shareErr = m.viewFrozen(missing)
	}

	return m.read(missing, func(r reader) error {
		for _, d := range missing {
			if err := m.move(r, d, m.formatOf(d, bf16)); err != nil {
				return err
			}
		}
		return nil
	})
}

// move moves one parameter to the model's device, and to those of its replicas, which are the same model on the
// machine's other devices. The caller must hold m.mu.
func (m *Model) move(r reader, d nn.Decl, f precision.Format) error {
	stored, err := r.encoded(d, f)
	if err != nil {
		return err
	}

	if m.spread != nil {
		return m.putSpread(d, f, stored)
	}

	all := append([]*Model{m}, m.replicas...)
	return parallel.Each(len(all), len(all), func(i int) error {
		if i > 0 { // all[0] is m, which the caller has locked.
			all[i].mu.Lock()
			defer all[i].mu.Unlock()
		}
		return all[i].put(d, f, stored)
	})
}

// put moves an encoded parameter to the device, unless it is already there. The caller must hold m.mu.
func (m *Model) put(d nn.Decl, f precision.Format, stored []any) (err error) {
	key := bufferKey{name: d.Name, format: f}
	if m.buffers[key] != nil {
		return nil
	}

	buffers := make([]compute.Buffer, len(stored))
	for i, shape := range f.Shapes(d.Shape) {
		if buffers[i], err = m.toDevice(stored[i], shape); err != nil {
			return fmt.Errorf("move %s to the device: %w", d.Name, oneLine{error: err})
		}
	}

	m.buffers[key] = buffers
	return nil
}

// spreadOver returns an empty offload.Spread over the models' devices.
func spreadOver(all []*Model, limit int64) *offload.Spread {
	var devices []*offload.Device
	var checksums []offload.Checksums
	for _, m := range all {
		devices = append(devices, m.device)
		checksums = append(checksums, devicechecksum.OfBuffers(m.programs))
	}
	return offload.NewSpread(devices, checksums, limit)
}

// putSpread moves an encoded parameter to one of the devices, and makes it known to the model and its replicas. The caller must
// hold m.mu.
func (m *Model) putSpread(d nn.Decl, f precision.Format, stored []any) error {
	buffers := make([][]compute.Buffer, 1+len(m.replicas))
	for i, shape := range f.Shapes(d.Shape) {
		onEach, err := m.spread.Add(stored[i], shape)
		if err != nil {
			return fmt.Errorf("move %s to a device: %w", d.Name, oneLine{error: err})
		}
		for device, b := range onEach {
			buffers[device] = append(buffers[device], b)
		}
	}

	key := bufferKey{name: d.Name, format: f}
	m.buffers[key] = buffers[0]
	for i, replica := range m.replicas {
		replica.mu.Lock()
		replica.buffers[key] = buffers[1+i]
		replica.mu.Unlock()
	}
	return nil
}

// encoded reads a base parameter, and encodes it in format f.
func (r reader) encoded(d nn.Decl, f precision.Format) ([]any, error) {
	if r.model.options.NoValues {
		return make([]any, len(f.Shapes(d.Shape))), nil
	}

	x := make([]float32, d.Size())
	if err := r.value(d, x); err != nil {
		return nil, err
	}
	return f.Encode(x), nil
}

// toDevice returns a device buffer with the weights in flat. It may retain flat.
func (m *Model) toDevice(flat any, shape shapes.Shape) (compute.Buffer, error) {
	if m.device != nil {
		return m.device.Move(flat, shape), nil
	}
	return m.compute.BufferFromFlatData(0, flat, shape)
}

// frozen returns the device buffers of a frozen parameter, or nil if moveFrozen has not moved it there.
func (m *Model) frozen(d nn.Decl, bf16 bool) []compute.Buffer {
	m.mu.Lock()
	defer m.mu.Unlock()

	return m.buffers[bufferKey{name: d.Name, format: m.formatOf(d, bf16)}]
}

// ParamsIn returns the parameters of the model in dir.
func ParamsIn(dir string, opts Options) ([]nn.Decl, error) {
	m, err := openForGraphs(dir, opts)
	if err != nil {
		return nil, err
	}
	defer m.compute.Finalize()

	return m.params, nil
}

// NewBuffers returns the initial values of the model's buffers, in PyTorch's sense of tensors that are never trained.
// It reads only the config.json in dir.
func NewBuffers(dir string) (all []safetensors.Tensor, err error) {
	params, err := ParamsIn(dir, Options{ReinitWeights: true})
	for _, d := range params {
		if d.Buffer {
			all = append(all, neutralTensor(d))
		}
	}
	return all, err
}
