// Package model loads a language model from a Hugging Face directory and runs it: loss
// and gradient of the parameters that a fine-tuning method trains, text generation, and
// the outputs of classifiers and regressions.
//
// # How
//
// A Model is a directory and its frozen parameters on the device. A Session is a model
// with a method in it, for one task: Upload sets the trainable parameters, Gradient runs
// one batch. Other packages see flat []float32 vectors, names and shapes. The flat vector
// holds the trainable tensors in the order in which the model uses them, each in its file's
// layout.
//
// Frozen parameters go to the device once, as far as it has room (package offload). A step moves only the trainable
// parameters there, and their gradient back. Programs are compiled for each batch shape, when the first
// batch comes; Fingerprint does it beforehand.
//
// Generation keeps a KV cache on the device: one program reads the prompts, another reads
// one token of each text at a time.
//
// # Same bits
//
// The same input gives the same bits in every process whose backend has the same
// Fingerprint, as x86-64 processors with AVX2 and FMA, and arm64, do. The shape of the batch is part of the input: a row gives
// different bits next to different rows, or with different padding.
//
// # Failure
//
// A directory whose tensors do not fit its configuration is refused, and the error names
// all of them. Panics of GoMLX while it builds a graph are returned as errors. A
// non-finite loss or gradient is a result, not an error: the caller, which sums the
// lanes, decides. No method retries anything.
package model

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/gomlx/compute"

	"carillon/families"
	"carillon/internal/hub"
	"carillon/internal/model/offload"
	"carillon/internal/safetensors"
	"carillon/model/backend"
	"carillon/nn"
)

// Options change how a directory is loaded. The zero value loads it as it is.
type Options struct {
	// ReinitWeights draws random weights from Seed, as Hugging Face initialises a new
	// model. Weights in the directory are ignored and may be missing.
	ReinitWeights bool
	Seed          uint64
	// ShareDir is a folder for a file with the frozen parameters that all processes of
	// this machine map, so that memory holds them once. Only engines that can compute
	// with mapped memory use it (XLA on the CPU does). With other engines, with "", and
	// if the disk is full, each process has its own copy.
	ShareDir string
	// Bits quantizes the frozen weights of the blocks' linear layers: 8 or 4 (package precision), or 0 for not at all.
	Bits int
	// NoValues leaves all parameters without values, for a device that has only shapes. It needs ReinitWeights.
	NoValues bool
}

// Config describes a model to other packages.
type Config struct {
	Type                string // Hugging Face's model_type
	Vocab               int    // number of tokens
	Context             int    // longest sequence, in tokens
	Width, Depth, Heads int    // hidden size, number of layers, and attention heads per layer
	Parameters          int    // elements of all parameters; tied ones count once
}

// Model is a base model. It is safe for concurrent use.
type Model struct {
	compute     compute.Backend
	backendKind string            // "" if the model only builds graphs for any backend
	device      *offload.Device   // compute, if it has memory of its own; else nil
	programs    *backend.Programs // the programs that do not belong to a unit
	engine      *backend.Backend  // owns compute; nil in some tests
	config      Config
	arch        families.Architecture
	options     Options
	hash        func() ([sha256.Size]byte, error) // reads all files, once
	params      []nn.Decl                         // parameters that the files hold
	dir         string
	replicas    []*Model          // on further devices, see LoadOn
	tensors     map[string]string // parameter -> tensor in dir's files; nil with ReinitWeights

	mu       sync.Mutex                     // guards the fields below
	buffers  map[bufferKey][]compute.Buffer // frozen parameters on the device
	shared   *sharedWeights                 // the file that they are mapped from, or nil
	files    *safetensors.Dir               // open once a pass has read rows of a table, see readRow
	shareErr error                          // why ShareDir could not be used
}

// Load opens the Hugging Face directory dir: config.json and safetensors files. Each
// tensor must be a parameter of the model or of one of its family's heads, a copy of a
// tied parameter, or known to be unused. Each parameter of the model and its own head
// must exist in its shape. The error names all tensors that break these rules. Values are
// read, and checked for NaN, when a Session first needs them.
func Load(be *backend.Backend, dir string, opts Options) (*Model, error) {
	m, err := open(be.Compute(), dir, opts)
	if err != nil {
		return nil, fmt.Errorf("base model %s: %w", hub.Portable(dir), err)
	}
	m.backendKind, m.engine, m.device = be.Kind(), be, be.Offload()
	return m, nil
}

// LoadOn is Load for several devices. The sessions of the first model read and encode each frozen parameter once, and move it
// to all devices at the same time. What is offloaded is on the host once.
func LoadOn(devices []*backend.Backend, dir string, opts Options) (all []*Model, _ error) {
	for _, be := range devices {
		m, err := Load(be, dir, opts)
		if err != nil {
			return nil, err
		}
		all = append(all, m)
	}
	all[0].replicas = all[1:]
	return all, nil
}

// open reads the configuration and matches the tensors with parameters.
func open(be compute.Backend, dir string, opts Options) (_ *Model, err error) {
	m := &Model{compute: be, dir: dir, options: opts, buffers: map[bufferKey][]compute.Buffer{}, programs: backend.NewPrograms(be)}
	m.hash = sync.OnceValues(func() ([sha256.Size]byte, error) { return HashDir(dir, opts) })
	if m.config.Type, m.arch, err = ReadArchitecture(dir); err != nil {
		return nil, err
	}
	if err := m.checkDepth(); err != nil {
		return nil, err
	}
	p, err := fileParamsOf(be, m.arch)
	if err != nil {
		return nil, err
	}
	if err := m.matchFiles(p); err != nil {
		return nil, err
	}
	t := m.arch.Describe()
	m.config.Vocab = t.Vocab
	m.config.Context = t.Context
	m.config.Width = t.Width
	m.config.Depth = t.Depth
	m.config.Heads = t.Heads
	for _, d := range m.params {
		m.config.Parameters += d.Size()
	}
	return m, nil
}

// Config describes the model.
func (m *Model) Config() Config { return m.config }

// Bits returns Options.Bits.
func (m *Model) Bits() int { return m.options.Bits }

// Hash returns the base hash, see HashDir. The first call reads all files.
func (m *Model) Hash() ([sha256.Size]byte, error) { return m.hash() }

// Close frees the parameters on the device. The sessions of the model must not be used
// afterwards.
func (m *Model) Close() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.programs.Close()
	err := backend.Free(slices.Concat(slices.Collect(maps.Values(m.buffers))...)...)
	clear(m.buffers)
	if m.files != nil {
		err = errors.Join(err, m.files.Close())
		m.files = nil
	}
	if m.shared != nil {
		err = errors.Join(err, m.shared.memory.Unmap())
		m.shared = nil
	}
	return err
}

// noMethod is a method that trains and changes nothing.
type noMethod struct{}

func (noMethod) Trains(string) (string, bool) { return "", false }
