package model

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"

	"carillon/internal/bounded"
	"carillon/internal/hub"
	"carillon/internal/safetensors"
	"carillon/job/rng"
	"carillon/nn"
)

// reader reads the initial values of base parameters. It keeps the files open only while it is in use, because
// mapped files count toward the memory of the process.
type reader struct {
	model *Model
	files *safetensors.Dir // nil if no file is needed, as with random weights (ReinitWeights)
}

// has reports whether the base model has a parameter.
func (m *Model) has(name string) bool {
	return slices.ContainsFunc(m.params, func(d nn.Decl) bool { return d.Name == name })
}

// read calls fn with a reader. It opens the weight files only if they hold one of decls.
func (m *Model) read(decls []nn.Decl, fn func(reader) error) error {
	ours := func(d nn.Decl) bool { return m.has(d.Name) }
	if m.options.ReinitWeights || !slices.ContainsFunc(decls, ours) {
		return fn(reader{model: m})
	}

	files, err := safetensors.OpenDir(m.dir)
	if err != nil {
		return err
	}
	return errors.Join(fn(reader{model: m, files: files}), files.Close())
}

// value fills dst with the initial value of a base parameter.
func (r reader) value(d nn.Decl, dst []float32) error {
	if r.model.missingPooler([]nn.Decl{d}) != nil {
		copy(dst, neutralTensor(d).Data)
		return nil
	}

	tensor := r.model.tensors[d.Name]
	if tensor == "" {
		// The weights are reinitialized, or the parameter belongs to a new head.
		d.Init(rng.NewKey(r.model.options.Seed, rng.ForInit, rng.HashName(d.Name)), dst)
		return nil
	}

	if err := r.files.Float32(tensor, dst); err != nil {
		return err
	}

	for i, x := range dst {
		if x-x != 0 { // x is NaN or infinite.
			return fmt.Errorf("base model %s: tensor %s: element %d is %v; expected a finite number",
				hub.Portable(r.model.dir), tensor, i, x)
		}
	}
	return nil
}

// matchFiles assigns the tensors in the weight files to parameters, and sets m.params to the parameters that the
// files hold. With ReinitWeights it reads no file, and m.params are just the required parameters.
func (m *Model) matchFiles(p fileParams) error {
	m.params = p.required
	if m.options.ReinitWeights {
		return nil
	}

	files, err := safetensors.OpenDir(m.dir)
	if err != nil {
		return err
	}
	return errors.Join(m.applyMatch(p, files), files.Close())
}

func (m *Model) applyMatch(p fileParams, files *safetensors.Dir) error {
	found, err := p.match(m.arch, files.Tensors())
	if err != nil {
		return err
	}

	m.tensors = found.tensors
	for _, d := range p.optional {
		if m.tensors[d.Name] != "" {
			m.params = append(m.params, d)
		}
	}

	types := map[string]safetensors.DType{}
	for _, t := range files.Tensors() {
		types[t.Name] = t.DType
	}
	for name, tensor := range m.tensors {
		m.stored[name] = types[tensor]
	}

	return found.checkCopies(files)
}

// assumeConfigDType gives all parameters the type that config.json names, for a model whose weights are not downloaded.
func (m *Model) assumeConfigDType() error {
	var config struct {
		DType      string `json:"dtype"`
		TorchDType string `json:"torch_dtype"` // the key before transformers 4.56
	}
	if err := bounded.ReadJSON(filepath.Join(m.dir, "config.json"), bounded.Config, &config); err != nil {
		return err
	}

	halves := map[string]safetensors.DType{"bfloat16": safetensors.BF16, "float16": safetensors.F16}
	for _, d := range m.params {
		m.stored[d.Name] = halves[cmp.Or(config.DType, config.TorchDType)]
	}
	return nil
}

// checkCopies compares copies of tied parameters with their originals.
func (m *tensorMatch) checkCopies(files *safetensors.Dir) error {
	for _, name := range slices.Sorted(maps.Keys(m.copies)) {
		original := m.tensors[m.copies[name]]
		if original == "" {
			// The files lack the original, which belongs to an optional head, so there is nothing to compare.
			continue
		}

		same, err := files.Same(original, name)
		if err != nil {
			return err
		}
		if !same {
			return fmt.Errorf("tensor %s differs from %s, but config.json ties them (tie_word_embeddings)", name, original)
		}
	}
	return nil
}

// hasOwnHead reports whether the files in dir have a language model's head that differs from the token embeddings.
func hasOwnHead(dir string, t nn.Traits) bool {
	files, err := safetensors.OpenDir(dir)
	if err != nil {
		// Load reports the error.
		return false
	}
	defer files.Close()

	tensors := map[string]string{}
	for _, tensor := range files.Tensors() {
		tensors[t.ParamName(tensor.Name)] = tensor.Name
	}

	same, err := files.Same(tensors[t.Table+".weight"], tensors[t.LMHead+".weight"])
	return err == nil && !same
}

// ErrNoWeights matches the error for a model whose directory lacks a weight file.
var ErrNoWeights = errors.New("it has no weights")

// minLayerTensors is a lower bound for the number of tensors per layer, in all model families.
const minLayerTensors = 4

// checkDepth rejects a configuration with far more layers than the files can hold. It runs before the graph is
// built, because building that many layers would take long.
func (m *Model) checkDepth() error {
	if m.options.ReinitWeights {
		return nil
	}

	files, err := safetensors.OpenDir(m.dir)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w (%w); copy the model's .safetensors files there", ErrNoWeights, err)
	}
	if err != nil {
		return err
	}

	layers := m.arch.Describe().Depth
	tensors := len(files.Tensors())
	if layers*minLayerTensors > tensors {
		err = fmt.Errorf("its tensors do not fit config.json: the configuration has %d layers, and the files have only %d tensors; "+
			"use the config.json that belongs to these weights", layers, tensors)
	}
	return errors.Join(err, files.Close())
}
