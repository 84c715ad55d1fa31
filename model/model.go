// Package model loads a language model from a Hugging Face directory and runs it: loss
// and gradient of the parameters that a fine-tuning method trains, text generation, and
// the outputs of classifiers and regressions.
//
// A Model is a directory and its frozen parameters on the device. A Session applies a fine-tuning method to a
// model, for one task: Upload sets the trainable parameters, and Gradient runs one batch. Other packages see only
// flat []float32 vectors, names and shapes. The flat vector holds the trainable tensors in the order in which
// the model uses them, each laid out as in its safetensors file. On the device, that vector is split into buffers
// that are called packs.
//
// A pass runs the model as a sequence of units (nn.Unit), each with its own program. A unit is a transformer
// block, or the layers before or after a stack of blocks. Programs are compiled on the first use of each batch
// shape. Fingerprints compiles them in advance.
//
// Frozen parameters are moved to the device once, as far as they fit (package offload). A step uploads only the
// trainable parameters, and downloads their gradient.
//
// Generation keeps a KV cache on the device: one program reads the prompts, another reads
// one token of each text at a time. A Batcher lets several callers share those steps.
//
// # Reproducibility
//
// The same input gives the same bits on all backends with the same fingerprint. For example, x86-64 processors
// with AVX2 and FMA agree with each other and with arm64. The shape of the batch is part of the input: a row gives
// different bits next to different rows, or with different padding.
//
// # Errors
//
// If the tensors of a directory do not fit its configuration, the error names every mismatch.
// Panics of GoMLX while it builds a graph are returned as errors. A
// non-finite loss or gradient is returned as a result, and the caller decides how to handle it.
package model

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/gomlx/compute"

	"carillon/backend"
	"carillon/backend/offload"
	"carillon/families"
	"carillon/internal/hub"
	"carillon/internal/safetensors"
	"carillon/nn"
)

// Options change how a directory is loaded. The zero value loads it as it is.
type Options struct {
	// ReinitWeights draws random weights from Seed, as Hugging Face initialises a new
	// model. Weights in the directory are ignored and may be missing.
	ReinitWeights bool
	Seed          uint64
	// ShareDir is a directory for a file with the frozen parameters. All processes on this machine map that file,
	// so that the parameters are in memory only once. This needs a backend that can compute with mapped memory,
	// such as XLA on the CPU. Otherwise, or if ShareDir is empty or the disk is full, each process has its own copy.
	ShareDir string
	// Bits quantizes the frozen weights of the blocks' linear layers to 8 or 4 bits (package precision). 0 turns
	// quantization off.
	Bits int
	// NoValues leaves all parameters without values, for a device that tracks only shapes. It needs ReinitWeights.
	NoValues bool
	// SpreadLimit makes LoadOn spread the frozen parameters over the devices, instead of giving all of them to each (offload.Spread).
	// It is the number of bytes that each device may own. 0 means that nothing is spread.
	SpreadLimit int64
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
	compute        compute.Backend
	backendKind    string            // such as backend.CUDA; "" if no backend has been chosen
	isOnlyAnalyzed bool              // whether the graphs for that kind are built on another backend, and never run
	device         *offload.Device   // the memory manager of a GPU or TPU; nil on the CPU
	programs       *backend.Programs // helper programs, for example for concatenating buffers
	engine         *backend.Backend  // the backend that m.compute belongs to; nil if the model only builds graphs
	config         Config
	arch           families.Architecture
	options        Options
	hash           func() ([sha256.Size]byte, error) // the result of HashDir, computed on first use
	params         []nn.Decl                         // parameters that the files hold
	dir            string
	replicas       []*Model                     // the same model on other devices, to which m also moves the frozen parameters
	spread         *offload.Spread              // spreads them over the devices of m and its replicas instead; may be nil
	tensors        map[string]string            // parameter -> tensor in dir's files; nil with ReinitWeights
	stored         map[string]safetensors.DType // parameter -> the type of its tensor

	mu       sync.Mutex                     // guards the fields below
	buffers  map[bufferKey][]compute.Buffer // frozen parameters on the device
	shared   *sharedWeights                 // the mapped file with the frozen parameters, or nil
	files    *safetensors.Dir               // the weight files, opened on demand for embeddings that stay on the host
	shareErr error                          // why ShareDir could not be used
}

// Load opens a Hugging Face model directory, which contains config.json and safetensors files.
//
// The files must contain every parameter that the configuration implies, with the right shape. They may also contain
// heads for other tasks, copies of tied parameters, and tensors that are known to be unused. The error names every
// tensor that is missing, unknown or of the wrong shape.
//
// The values are read, and checked for NaN, when a Session first needs them.
func Load(be *backend.Backend, dir string, opts Options) (*Model, error) {
	m, err := open(be.Compute(), dir, opts)
	if err != nil {
		return nil, fmt.Errorf("base model %s: %w", hub.Portable(dir), err)
	}

	m.backendKind = be.Kind()
	m.engine = be
	m.device = be.Offload()
	return m, nil
}

// LoadOn loads the model in dir on each of the devices. The sessions of the first model read and encode each
// frozen parameter once, and move it to all devices concurrently. The devices share one host copy of the
// parameters that are offloaded.
func LoadOn(devices []*backend.Backend, dir string, opts Options) (all []*Model, _ error) {
	for _, be := range devices {
		m, err := Load(be, dir, opts)
		if err != nil {
			return nil, err
		}
		all = append(all, m)
	}

	all[0].replicas = all[1:]
	if opts.SpreadLimit > 0 && len(all) > 1 {
		all[0].spread = spreadOver(all, opts.SpreadLimit)
	}
	return all, nil
}

// open reads the configuration and matches the tensors with parameters.
func open(be compute.Backend, dir string, opts Options) (_ *Model, err error) {
	m := &Model{
		compute:  be,
		dir:      dir,
		options:  opts,
		buffers:  map[bufferKey][]compute.Buffer{},
		stored:   map[string]safetensors.DType{},
		programs: backend.NewPrograms(be),
		hash:     sync.OnceValues(func() ([sha256.Size]byte, error) { return HashDir(dir, opts) }),
	}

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

// Hash returns the hash that identifies the base model (see HashDir). The first call reads all files.
func (m *Model) Hash() ([sha256.Size]byte, error) { return m.hash() }

// Close frees the parameters on the device. The sessions of the model must not be used
// afterwards.
func (m *Model) Close() error {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.programs.Close()
	buffers := slices.Concat(slices.Collect(maps.Values(m.buffers))...)
	err := backend.Free(buffers...)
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
