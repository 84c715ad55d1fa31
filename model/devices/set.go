// Package devices implements engine.Device with a model.Session for each device of a node. Each device holds a copy
// of the job's model, and all devices share the host's copy of the trainable parameters.
package devices

import (
	"log/slog"
	"runtime/debug"
	"sync"
	"sync/atomic"

	"carillon/allreduce"
	"carillon/backend"
	"carillon/engine"
	"carillon/job/tasks"
	"carillon/model"
	"carillon/model/devicestate"
	"carillon/model/groups"
	"carillon/objectives/grader"
)

// Options describe the job of a Set.
type Options struct {
	Settings      model.Settings // the job's settings, with BaseModel set to a directory on this machine
	AllowPrograms bool           // whether graders may execute programs that the job's submitter supplies
	Log           *slog.Logger

	// Memory predicts the memory of a lane. It is called only for a GPU or TPU.
	Memory func() (model.Memory, error)
}

// Set holds the devices of a node.
type Set struct {
	Model engine.Model

	devices     []*device
	objective   *groups.Objective   // nil unless the loss compares several rows of an example
	activations int64               // bytes of activations per lane; left at 0 if lanes never overlap in time
	stateBytes  atomic.Int64        // what the optimizer state takes on each device now
	seed        uint64              // that of the test batches
	lanes       int                 // those of the job
	stateLayout *devicestate.Layout // nil unless the devices can keep the optimizer state
	freeMemory  func()              // returns the garbage from loading the model to the OS; only its first call acts
}

// NewSet returns a set with one device for each session. The sessions must share one copy of the parameters on the
// host, as those made by Model.NewSessionBeside do.
func NewSet(sessions []*model.Session, o Options) (*Set, error) {
	s := &Set{lanes: o.Settings.Lanes, seed: o.Settings.Seed, freeMemory: sync.OnceFunc(debug.FreeOSMemory)}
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
	if task.Groups().Reference {
		s.objective.References = &groups.References{}
		s.Model.Memo = s.objective.References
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

	lanesPause := s.Model.Buckets.Count() > 1 || task.Groups().InBatch
	if lanesPause && backend.IsDevice(first.Backend().Kind()) {
		memory, err := o.Memory()
		if err != nil {
			return nil, err
		}
		s.Model.RunsAhead = s.runAheadRule(memory, first.Backend().Choice().Memory, o)
	}
	return s, nil
}

// runAheadRule returns engine.Model.RunsAhead for devices with the given bytes of memory. It logs each change of its answer.
func (s *Set) runAheadRule(memory model.Memory, deviceMemory int64, o Options) func(lanes int) bool {
	before := false
	return func(lanes int) bool {
		runsAhead := memory.RunsAhead(o.Settings, lanes, deviceMemory, s.stateBytes.Load())

		switch {
		case runsAhead && !before:
			o.Log.Info("lanes run one at a time, because their activations do not fit into a device", "lanes", lanes)
		case before && !runsAhead:
			o.Log.Info("lanes run together again", "lanes", lanes)
		}

		before = runsAhead
		return runsAhead
	}
}

// Fingerprint tests all devices, removes the faulty ones from the pool, and returns the fingerprint of the others. It
// also records the results that their later self-tests must reproduce.
//
// A device is faulty if a test batch fails on it, if it quantizes differently from the host's quantizer q, or if it
// has the wrong fingerprint. The right one is jobFingerprint if any device has it, and otherwise the most common one.
func (s *Set) Fingerprint(q allreduce.Quantizer, jobFingerprint string) ([32]byte, error) {
	var sessions []*model.Session
	for _, d := range s.devices {
		sessions = append(sessions, d.session)
	}
	sums, errs := model.Fingerprints(sessions, sessions[0].Shapes(), s.seed, s.devices[0].Concurrency())

	for i, d := range s.devices {
		if errs[i] == nil {
			errs[i] = d.prepareSelfTest(q)
		}
	}

	return s.Model.Pool.KeepMatching(sums, errs, jobFingerprint)
}
