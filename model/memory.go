package model

import (
	"cmp"
	"slices"

	. "github.com/gomlx/gomlx/core/graph"

	"carillon/allreduce"
	"carillon/backend"
	"carillon/engine"
	"carillon/job/layout"
	"carillon/job/tasks"
	"carillon/model/cost"
	"carillon/model/precision"
)

// Memory is the device memory that computing one lane's gradient needs, in bytes.
type Memory struct {
	Frozen       int64          // frozen parameters
	Base         int64          // the part of Frozen that is the base model; the rest is its integers, and DPO's reference model
	BaseUnit     int64          // the most of Base that one program reads
	Trained      int64          // the device's copy of the trainable parameters
	Activations  int64          // peak of the intermediate results
	Kept         int64          // the part of Activations that stays until the backward pass
	Buckets      engine.Buckets // the gradient buckets, which are computed one after the other
	Bucket       int64          // size of the largest bucket
	LaneBucket   int64          // what a lane's gradient of that bucket takes on the device; 0 if the host quantizes it
	LaneGradient int64          // the same for all buckets together
	Tied         int64          // gradients of tied parameters, which a lane keeps from one bucket to another
	Quantizes    bool           // whether the device quantizes the gradients, instead of the host
	Least        int64          // the minimum if all else is offloaded: the largest program with its inputs and weights
	Unfused      int64          // what Activations would be on the Go backend, which fuses few operations
	Operations   int            // the number of operations in the largest graph of a unit
}

// GradientMemory estimates the memory for a gradient of a job's longest batch from its graph,
// without compiling it. If the batch exceeds the model's context, Activations is 0:
// another check reports that error.
func (s *Session) GradientMemory(settings Settings) (Memory, error) {
	shapes := s.shapesOf(settings)
	if shapes == nil {
		return s.memoryAt(settings, layout.Shape{})
	}
	m, err := s.memoryAt(settings, shapes[len(shapes)-1])

	// If only the longer lanes get gradient checkpointing, the longest without it may need more memory.
	keeping := slices.DeleteFunc(slices.Clone(shapes), func(shape layout.Shape) bool { return !s.keeps(shape.Tokens) })
	if err != nil || len(keeping) == 0 || len(keeping) == len(shapes) {
		return m, err
	}

	shorter, err := s.memoryAt(settings, keeping[len(keeping)-1])
	m.Kept = max(m.Kept, shorter.Kept)
	m.Activations = max(m.Activations, shorter.Activations)
	return m, err
}

// shapesOf returns the shapes of a job's lanes, the largest last.
func (s *Session) shapesOf(settings Settings) []layout.Shape {
	return planOf(settings, s.task.name, s.model.arch).Shapes()
}

// memoryAt is GradientMemory for lanes of one shape.
func (s *Session) memoryAt(settings Settings, shape layout.Shape) (m Memory, err error) {
	m = Memory{Frozen: s.frozenBytes + s.integerBytes, Base: s.frozenBytes, Buckets: s.Buckets(), Quantizes: s.QuantizesOnDevice()}
	for _, decls := range s.frozenOf {
		var bytes int64
		for _, d := range decls {
			bytes += precision.Bytes(s.model.formatOf(d, s.task.bf16), d.Shape)
		}
		m.BaseUnit = max(m.BaseUnit, bytes)
	}
	for _, p := range s.trainables.packs {
		m.Trained += precision.Bytes(s.trainables.formatOf(p), p.shape.Dimensions)
		m.Tied += int64(len(p.users)-1) * int64(p.shape.ByteSize())
	}
	for _, p := range s.trainables.buckets {
		m.Bucket = max(m.Bucket, 4*int64(p.to-p.from))
	}

	if m.Quantizes {
		m.LaneBucket = m.Bucket
		for bucket := range m.Buckets.Count() {
			m.LaneGradient += 4 * allreduce.Block * int64(allreduce.Blocks(m.Buckets.Size(bucket)))
		}

		if s.task.bf16 {
			m.LaneBucket /= 2
			m.LaneGradient /= 2
		}
	}

	if s.trainables.size == 0 || shape.Rows == 0 || s.isTooLong(settings) {
		return m, nil
	}

	err = try(func() error {
		m.measure(s, programKey{kind: gradients, Shape: shape})
		m.addPasses(settings)
		m.addTerms(s)
		m.addGroups(s, settings)
		m.addQuantization(s)
		m.addDownloads(s)
		return nil
	})
	return m, err
}

// isTooLong reports whether the job allows texts that exceed the model's context. Its layout may exceed that, because it is rounded up.
func (s *Session) isTooLong(settings Settings) bool {
	longest := settings.SequenceLen
	if len(settings.LengthBuckets) > 0 {
		longest = settings.LongestBucket()
	}
	return longest+settings.MaxCompletionLength > s.Context()
}

// addPasses adds the activations of a lane's further passes, which all stay until the backward pass.
func (m *Memory) addPasses(settings Settings) {
	more := int64(max(0, settings.Layout.Passes-1)) * m.Kept
	m.Kept += more
	m.Activations += more
	m.Unfused += more
}

// measure estimates the memory of a pass: the saved activations of all units, plus the workspace of the largest program.
func (m *Memory) measure(s *Session, key programKey) {
	var maxFused, maxUnfused int64
	m.Kept = dryRun{session: s, key: key}.eachProgram(func(p builtProgram) {
		if !p.largest || p.repeats {
			return
		}

		nodes := p.graph.Nodes()
		parameters := slices.DeleteFunc(slices.Clone(nodes), func(x *Node) bool { return x.Type() != NodeTypeParameter })
		inputs := cost.Bytes(parameters)
		fused := p.workspace(s.model.backendKind)

		maxFused = max(maxFused, fused)
		maxUnfused = max(maxUnfused, fused, cost.NewLiveness(nodes, p.outputs, cost.Unfused).Peak())

		m.Operations = max(m.Operations, len(nodes))
		m.Least = max(m.Least, inputs+fused)
	})

	m.Activations = m.Kept + maxFused
	m.Unfused = m.Kept + maxUnfused
}

// workspace returns the memory that a program needs besides its inputs: its intermediate results and its outputs.
// On the CPU, the outputs of a forward program are left out, because Memory.Kept already counts them.
func (p builtProgram) workspace(backendKind string) int64 {
	nodes := p.graph.Nodes()
	outputs := cost.Bytes(p.outputs)

	switch backendKind {
	case backend.CUDA, backend.TPU:
		l := cost.NewLiveness(nodes, p.outputs, cost.AsOnGPU)
		return l.Peak() + l.Padded() + l.Dequantized() + l.FlashWorkspace() + outputs
	case backend.FakeGPU:
		l := cost.NewLiveness(nodes, p.outputs, cost.AsOnCPU)
		return l.Peak() + l.Widened() + outputs
	default:
		l := cost.NewLiveness(nodes, p.outputs, cost.AsOnCPU)
		if p.gradient {
			return l.Peak() + outputs
		}
		return l.Peak()
	}
}

// addGroups adds the memory for a loss that compares several rows, as in DPO or GRPO: the KV cache for sampling,
// and the parameters of the reference model.
func (m *Memory) addGroups(s *Session, settings Settings) {
	stack := s.units.stacks[0]
	if settings.TaskType.Example() == tasks.Prompt {
		tokens := settings.MicroBatchSize * settings.NumGenerations * settings.LanePlan().Longest.Tokens
		width := cmp.Or(stack.KVHeads*stack.HeadDim, s.model.config.Width)
		kvCache := 4 * 2 * int64(tokens) * int64(stack.Count*width) // keys and values in float32
		m.Activations = max(m.Activations, kvCache)
	}

	if settings.TaskType.Groups().Reference {
		m.Frozen += m.Trained
	}
}

// addQuantization adds the memory for quantizing on the device. The float32 gradients of a bucket's tensors stay on the
// device, where they are concatenated into one vector (Backward.Keep).
func (m *Memory) addQuantization(s *Session) {
	pieces := m.Bucket + m.Tied
	if s.model.backendKind == backend.FakeGPU {
		// The fake GPU runs XLA on the CPU, which stores the concatenation in float32 before it converts it to bfloat16.
		// That takes one more bucket.
		pieces += m.Bucket
	}

	if m.Quantizes {
		m.Activations = max(m.Activations, m.Kept+pieces)
		m.Least = max(m.Least, pieces+m.Bucket)
	}
}

// addDownloads adds the gradients that wait on a device to be downloaded together, and their concatenation.
func (m *Memory) addDownloads(s *Session) {
	if backend.IsDevice(s.model.backendKind) && !m.Quantizes {
		queued := min(m.Bucket+m.Tied, joinLimit)
		m.Activations = max(m.Activations, queued) + queued
	}
}

// keeps reports whether the outputs of linear layers are saved for the backward pass instead of recomputed, for a list of a length.
// On a CPU, both ways give the same bits. Nothing is saved with gradient checkpointing, or on the Go backend. The gradient's
// graph still contains the operations behind a saved value, and unlike XLA, the Go backend would run them anyway.
func (s *Session) keeps(length int) bool {
	recomputes := s.task.recomputeFrom > 0 && length >= s.task.recomputeFrom
	return !recomputes && s.model.backendKind != backend.Go
}
