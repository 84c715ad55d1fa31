// Package devices implements engine.Device with a model.Session for each device of a node. Each device holds a copy
// of the job's model, and all devices share the host's copy of the trainable parameters.
package devices

import (
	"log/slog"
	"runtime/debug"
	"sync"

	"carillon/allreduce"
	"carillon/engine"
	"carillon/internal/model/groups"
	"carillon/job/tasks"
	"carillon/model"
	"carillon/model/backend"
	"carillon/objectives/grader"
)

// Options describe the job of a Set.
type Options struct {
	Settings      model.Settings // the job's settings, with BaseModel set to a directory on this machine
	AllowPrograms bool           // whether the job's graders may run its user's code
	Log           *slog.Logger
}

// Set holds the devices of a node.
type Set struct {
	Model engine.Model

	devices     []*device
	objective   *groups.Objective // nil unless the loss compares several rows of an example
	activations int64             // the memory of a running lane in bytes, or 0 if only one lane is open at a time
	testBatch   TestBatch
	freeMemory  func() // on its first call, returns the memory used for loading to the operating system
}

// NewSet returns a device for each session. The sessions must share their parameters on the host (Model.NewSessionBeside).
func NewSet(sessions []*model.Session, o Options) (*Set, error) {
	s := &Set{freeMemory: sync.OnceFunc(debug.FreeOSMemory)}
	first := sessions[0]
	task := o.Settings.TaskType

	var pool []engine.Device
	for _, session := range sessions {
		d := &device{set: s, session: session}
		s.devices = append(s.devices, d)
		pool = append(pool, d)
	}

	s.Model = engine.Model{
		Pool:      engine.NewPool(o.Log, pool...),
		Buckets:   first.Buckets(),
		Compiling: backend.IsCompiling,
	}
	if first.QuantizesOnDevice() {
		s.Model.QuantizesOnDevice = true
		s.Model.StreamsWeights = s.Model.Buckets.Count() > 1 && !task.HasGroups()
		s.Model.Convert = first.Converter()
	}

	if task.HasGroups() {
		s.objective = &groups.Objective{
			Settings: o.Settings,
			Graders:  grader.Set{Graders: o.Settings.Graders, AllowPrograms: o.AllowPrograms},
		}
	}
	if task == tasks.GRPO {
		// The graders read the sampled answers as text.
		var err error
		if s.objective.Tokenizer, err = model.OpenTokenizer(o.Settings.BaseModel); err != nil {
			return nil, err
		}
	}
	if task.Groups().InBatch {
		s.Model.BatchLoss = &engine.BatchLoss{Width: first.Outputs(), Compute: s.objective.BatchLoss}
	}

	if first.Backend().Threads() > 1 || task.Groups().InBatch {
		memory, err := first.GradientMemory(o.Settings)
		if err != nil {
			return nil, err
		}
		s.activations = memory.Activations
	}
	return s, nil
}

// TestBatch describes the random batches that show whether a device computes the expected bits.
type TestBatch struct {
	Rows      int
	Lengths   []int
	TargetLen int // the length of the decoder's rows
	Seed      uint64
}

// Fingerprint hashes each device's results on the test batches, and checks that the device quantizes like q. Devices
// that fail or disagree are removed from the pool; engine.Pool.KeepMatching says how jobFingerprint affects that. It
// returns the fingerprint of the remaining devices, and records the results that their self-tests must reproduce.
func (s *Set) Fingerprint(b TestBatch, q allreduce.Quantizer, jobFingerprint string) ([32]byte, error) {
	s.testBatch = b

	var sessions []*model.Session
	for _, d := range s.devices {
		sessions = append(sessions, d.session)
	}
	sums, errs := model.Fingerprints(sessions, b.Rows, b.Lengths, b.TargetLen, b.Seed, s.devices[0].Concurrency())

	for i, d := range s.devices {
		if errs[i] == nil {
			errs[i] = d.prepareSelfTest(q)
		}
	}

	return s.Model.Pool.KeepMatching(sums, errs, jobFingerprint)
}
