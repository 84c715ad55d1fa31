package engine

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"carillon/allreduce"
	"carillon/shard"
)

// Step is this node's lanes of one training step. If the model has a BatchLoss, call Gather first. Then call Backward,
// MaxExponents and Quantize for each bucket, the last bucket first.
type Step struct {
	engine *Engine
	number uint64 // number of steps before this one
	lanes  []*lane

	runsAhead bool // the choice of Model.RunsAhead

	batchLoss allreduce.Counters // the counters of a BatchLoss; set only on the node that computes lane 0
	elapsed   time.Duration      // the time spent running lanes

	// reused is set if some lanes were computed ahead by Prepare, or in an interrupted attempt at this step. elapsed
	// is then not the time of an ordinary step, so Timing does not report it.
	reused bool
}

// Begin starts a step with the given lanes. number is the count of steps that are done. If some of these lanes were
// started early, or finished in an interrupted attempt at the same step, Begin reuses them. It frees all other lanes.
func (e *Engine) Begin(number uint64, lanes []int) *Step {
	old := e.step
	lanesBefore := len(old.lanes)

	// Only the lanes that can be reused stay in old.
	working := e.model.Pool.working()
	old.drop(func(l *lane) bool {
		lost := l.device != nil && !slices.Contains(working, l.device)
		return lost || l.step != number || !slices.Contains(lanes, l.number)
	})

	isSameStep := lanesBefore == len(lanes) && len(old.lanes) == len(lanes)
	if isSameStep && len(lanes) > 0 {
		return old
	}

	e.step = &Step{engine: e, number: number, reused: len(old.lanes) > 0}
	for _, n := range lanes {
		if i := slices.IndexFunc(old.lanes, func(l *lane) bool { return l.number == n }); i >= 0 {
			e.step.lanes = append(e.step.lanes, old.lanes[i])
		} else {
			e.step.lanes = append(e.step.lanes, &lane{engine: e, step: number, number: n, gradient: e.takeGradient()})
		}
	}
	old.lanes = nil

	if e.keepsLanesOpen() {
		e.step.place(working)
		e.step.chooseRunAhead()
	}
	return e.step
}

// keepsLanesOpen reports whether each lane stays on one device until the step ends.
func (e *Engine) keepsLanesOpen() bool { return e.model.laneResidency() != KeepsNothing }

func (e *Engine) takeGradient() *allreduce.Gradient {
	if len(e.spare) == 0 {
		return &allreduce.Gradient{}
	}

	g := e.spare[len(e.spare)-1]
	e.spare = e.spare[:len(e.spare)-1]
	return g
}

// DropLanes frees all lanes.
func (e *Engine) DropLanes() {
	e.step.drop(func(*lane) bool { return true })
}

// ClosePasses frees all lanes of the current step, except those whose complete gradient is on the host.
func (e *Engine) ClosePasses() { e.step.End() }

// End frees the step's lanes. It keeps only the lanes whose complete gradient is on the host, so that they need
// not be computed again if the step is repeated.
func (s *Step) End() {
	s.reused = true
	s.drop(func(l *lane) bool { return s.engine.keepsLanesOpen() || !l.started || l.pass != nil })
}

func (s *Step) drop(unwanted func(*lane) bool) {
	s.lanes = slices.DeleteFunc(s.lanes, func(l *lane) bool {
		if !unwanted(l) {
			return false
		}

		_ = l.close() // The lane is not needed, and a broken device fails again in its next call.
		s.engine.spare = append(s.engine.spare, l.gradient)
		return true
	})
}

// place assigns each new lane to the device with the fewest lanes. The lanes are sorted by sequence length, so in
// plain round-robin order the same device would get the longest lane of every round. To balance the load, ties
// between devices are broken in snake order: 0, 1, 2, 2, 1, 0, ... To that end, place reverses devices after each round.
func (s *Step) place(devices []*device) {
	count := map[*device]int{}
	for _, l := range s.lanes {
		count[l.device]++
	}

	for i, l := range s.lanes {
		if i > 0 && i%len(devices) == 0 {
			slices.Reverse(devices)
		}
		if l.device == nil {
			l.device = slices.MinFunc(devices, func(a, b *device) int { return count[a] - count[b] })
			count[l.device]++
		}
	}
}

// run calls work for each of the lanes, on all devices. After an error it ends the step.
func (s *Step) run(ctx context.Context, lanes []*lane, work func(*lane) error) error {
	var placement []*device
	for _, l := range lanes {
		placement = append(placement, l.device)
	}

	began := time.Now()
	err := s.engine.schedule(ctx, placement, func(i int, d *device) error {
		lanes[i].device = d
		if err := work(lanes[i]); err != nil {
			return fmt.Errorf("gradient of lane %d: %w", lanes[i].number, err)
		}
		return nil
	})
	s.elapsed += time.Since(began)

	if err != nil {
		s.End()
	}
	return err
}

// forward runs the forward pass of the leading lanes through a bucket.
func (s *Step) forward(ctx context.Context, bucket int) error {
	return s.run(ctx, s.leading(), func(l *lane) error { return l.forward(ctx, bucket) })
}

// started returns the lanes that have read their batch, and waiting returns the others.
func (s *Step) started() []*lane {
	return slices.DeleteFunc(slices.Clone(s.lanes), func(l *lane) bool { return !l.started })
}

func (s *Step) waiting() []*lane {
	return slices.DeleteFunc(slices.Clone(s.lanes), func(l *lane) bool { return l.started })
}

// Prepare works ahead: it takes up to Engine.Concurrency lanes that have not started, and computes them as far as
// is possible without the other nodes. It returns false if no further lane can start.
func (s *Step) Prepare(ctx context.Context) (more bool, err error) {
	e := s.engine
	last := e.model.Buckets.Count() - 1
	s.reused = true

	waiting := s.waiting()
	next := waiting[:min(len(waiting), e.Concurrency())]

	// A prepared lane stops after its forward pass, and keeps its activations.
	if s.holdsOneLane() && len(waiting) < len(s.lanes) {
		return false, nil
	}

	err = s.run(ctx, next, func(l *lane) error {
		if e.keepsLanesOpen() {
			return l.forward(ctx, last)
		}
		return l.backward(ctx, last)
	})
	return len(next) > 0, err
}

// Gather runs the forward pass, and computes the model's BatchLoss, which needs the outputs of all lanes of the job.
// It passes allGather a slice with an element for each lane, and allGather must fill in the outputs of the other
// nodes' lanes.
//
// All nodes compute the same loss, and their counters are later summed. To count the loss once, only the node with
// lane 0 adds it to its counters.
func (s *Step) Gather(ctx context.Context, allGather func(outputs [][]float32) error) error {
	m := s.engine.model
	cfg := s.engine.cfg

	err := s.run(ctx, s.lanes, func(l *lane) error {
		if err := l.forward(ctx, m.Buckets.Count()-1); err != nil {
			return err
		}
		if s.runsAhead {
			return l.freeActivations()
		}
		return nil
	})
	if err != nil {
		return err
	}

	batches := make([]shard.Batch, cfg.Sampler.Lanes)
	outputs := make([][]float32, cfg.Sampler.Lanes)
	for i := range batches {
		cfg.Data.Batch(&batches[i], cfg.Sampler, s.number, i)
		outputs[i] = make([]float32, batches[i].Rows*m.BatchLoss.Width)
	}

	localLanes := s.nonEmpty()
	for _, l := range localLanes {
		outputs[l.number] = l.pass.Result().Outputs
	}

	if err := allGather(outputs); err != nil {
		return fmt.Errorf("%w: %w", errInterrupted, err)
	}
	if len(localLanes) == 0 {
		return nil
	}

	gradient, counters := m.BatchLoss.Compute(batches, outputs)
	for _, l := range localLanes {
		l.pass.SetOutputGradient(gradient[l.number])
		if l.number == 0 {
			s.batchLoss = counters
		}
	}
	return nil
}

// Backward finishes the forward pass if necessary, and computes one bucket of each lane's gradient. It returns the
// sum of the lanes' counters.
func (s *Step) Backward(ctx context.Context, bucket int) (allreduce.Counters, error) {
	m := s.engine.model

	// Before the first bucket of the backward pass, finish the forward pass. With streamed weights, the leading lanes
	// advance together, bucket by bucket, so that they compute one bucket while the weights of the next are uploaded.
	if m.StreamsWeights && bucket == m.Buckets.Count()-1 {
		for b := range m.Buckets.Count() {
			if err := s.forward(ctx, b); err != nil {
				return allreduce.Counters{}, err
			}
		}
	}

	if err := s.run(ctx, s.lanes, func(l *lane) error { return l.backward(ctx, bucket) }); err != nil {
		return allreduce.Counters{}, err
	}

	if bucket == 0 && len(s.nonEmpty()) > 0 {
		s.engine.watchdog.Calibrate()
	}

	counters := s.batchLoss
	for _, l := range s.lanes {
		counters.Add(l.counters)
	}
	return counters, nil
}

// nonEmpty returns the lanes that have examples. Some lanes may be empty in the last step of an epoch.
func (s *Step) nonEmpty() []*lane {
	return slices.DeleteFunc(slices.Clone(s.lanes), func(l *lane) bool { return l.batch.Real == 0 })
}

// MaxExponents sets exps[i] to the largest exponent that any lane's gradient has in quantization block i of the
// current bucket.
func (s *Step) MaxExponents(exps []byte) {
	var all [][]byte
	for _, l := range s.nonEmpty() {
		all = append(all, l.exps)
	}

	clear(exps)
	allreduce.MergeExponents(exps, all...)
}

// Quantize converts the lanes' gradients to integers, with the exponents that all nodes agreed on, and adds them up
// into sum, which has the bucket's size. The sum is complete when finish has returned. The caller must call finish, and
// may do so concurrently with the next Backward.
func (s *Step) Quantize(bucket int, sum []int32, exps []byte) (finish func() error, err error) {
	if s.engine.model.QuantizesOnDevice {
		return s.quantizeOnDevices(bucket, sum, exps)
	}

	var gradients []allreduce.Lane
	for _, l := range s.nonEmpty() {
		gradients = append(gradients, l.gradient.Lane(l.noise(bucket)))
	}

	s.engine.cfg.Quantizer.SumLanes(sum, exps, gradients...)
	return func() error { return nil }, nil
}

// quantizeOnDevices implements Quantize in two phases. First, each device quantizes and sums the gradients of its
// own lanes. Later, finish downloads these partial sums and adds them up.
func (s *Step) quantizeOnDevices(bucket int, sum []int32, exps []byte) (finish func() error, err error) {
	group := s.engine.Group()
	partial, err := s.QuantizeOn(group, bucket, sum, exps)
	if err != nil {
		return nil, err
	}

	return func() error {
		sums := make([]allreduce.DeviceSum, len(group.devices))
		releases := make([]func(), len(group.devices))

		// Even if a device has failed meanwhile, the others must free their sums.
		err := s.engine.onEachDevice(group.devices, func(i int, _ *device) (err error) {
			releases[i] = func() {}
			if partial.OnDevice[i] != nil {
				sums[i], releases[i], err = partial.OnDevice[i].Download()
			}
			return err
		})
		if err != nil {
			return fmt.Errorf("download the gradient: %w", err)
		}

		allreduce.SumDevices(sum, append(sums, allreduce.DeviceSum{Int32: partial.OnHost})...)
		for _, release := range releases {
			release()
		}
		return nil
	}, nil
}

// PartialSums are sums of quantized gradients that add up to the sum of a node's lanes.
type PartialSums struct {
	OnDevice []Sum   // for each device of a Group; nil if the device has no lane
	OnHost   []int32 // the sum of the gradients that were offloaded to the host, or nil
}

// Close frees the sums on the devices. It ignores errors, because a broken device fails again in its next call.
func (p PartialSums) Close() {
	for _, sum := range p.OnDevice {
		if sum != nil {
			_ = sum.Close()
		}
	}
}

// QuantizeOn is like Quantize, but leaves the sum of each device's lanes on that device. It requires Model.QuantizesOnDevice.
// memory has the bucket's size, and becomes OnHost if that is needed.
func (s *Step) QuantizeOn(g Group, bucket int, memory []int32, exps []byte) (PartialSums, error) {
	q := s.engine.cfg.Quantizer
	lanes := s.nonEmpty()
	partial := PartialSums{OnDevice: make([]Sum, len(g.devices))}

	if slices.ContainsFunc(lanes, func(l *lane) bool { return !slices.Contains(g.devices, l.device) }) {
		return PartialSums{}, errDeviceLost
	}

	var mu sync.Mutex // guards OnHost
	onHost := func(gradient allreduce.Lane) {
		mu.Lock()
		defer mu.Unlock()

		if partial.OnHost == nil {
			partial.OnHost = memory
			q.SumLanes(memory, exps, gradient)
		} else {
			q.AddLanes(memory, exps, gradient)
		}
	}

	err := g.Each(func(i int) (err error) {
		d := g.devices[i]
		if slices.ContainsFunc(lanes, func(l *lane) bool { return l.device == d }) {
			partial.OnDevice[i], err = d.Quantize(bucket, q, exps, onHost)
		}
		return err
	})
	if err != nil {
		if IsTransient(err) {
			partial.Close()
		}
		return PartialSums{}, fmt.Errorf("quantize the gradient: %w", err)
	}
	return partial, nil
}

// Timing is the time that the lanes of a step took, without waiting for other nodes.
type Timing struct {
	Step   uint64 // number of steps before this one
	Took   time.Duration
	Lanes  int // number of lanes with examples; 0 if the time is not known
	Tokens int // number of tokens in those lanes, including padding
}

// Timing returns the time of a step whose backward pass has run.
func (s *Step) Timing() Timing {
	if s.reused {
		return Timing{}
	}

	t := Timing{Step: s.number, Took: s.elapsed}
	for _, l := range s.nonEmpty() {
		t.Lanes++
		t.Tokens += l.batch.Size()
	}
	return t
}
