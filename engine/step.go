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

	batchLoss allreduce.Counters // zero unless this node counts a BatchLoss
	took      time.Duration      // the time in which lanes ran
	reused    bool               // some lanes were computed ahead or by an earlier attempt, so took is unreliable
}

// Begin starts a step with the given lanes. number is the count of steps that are done. Begin reuses matching
// lanes that were computed ahead or left by an earlier attempt, and drops all others.
func (e *Engine) Begin(number uint64, lanes []int) *Step {
	old := e.step
	before := len(old.lanes)

	working := e.model.Pool.working()
	old.drop(func(l *lane) bool {
		lost := l.device != nil && !slices.Contains(working, l.device)
		return lost || l.step != number || !slices.Contains(lanes, l.number)
	})

	unchanged := len(old.lanes) == before && before == len(lanes)
	if unchanged && before > 0 {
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
	}
	return e.step
}

// keepsLanesOpen reports whether all lanes of a step are on their devices at the same time. Otherwise a lane runs from start to
// end on the next device that is free, and leaves its whole gradient on the host.
func (e *Engine) keepsLanesOpen() bool {
	return e.model.Buckets.Count() > 1 || e.model.QuantizesOnDevice || e.model.BatchLoss != nil
}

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

// ClosePasses frees the lanes that still need the weights, or hold memory on a device.
func (e *Engine) ClosePasses() { e.step.End() }

// End frees the lanes that a repetition of the step could not use.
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

// place assigns each new lane to the device with the fewest lanes. Lanes are sorted by length, so the devices take turns in
// alternating order.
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
	s.took += time.Since(began)

	if err != nil {
		s.End()
	}
	return err
}

// forward runs the forward pass of all lanes through a bucket.
func (s *Step) forward(ctx context.Context, bucket int) error {
	return s.run(ctx, s.lanes, func(l *lane) error { return l.forward(ctx, bucket) })
}

// Prepare computes some more lanes, as far as that is possible without the other nodes. It reports whether there were any.
func (s *Step) Prepare(ctx context.Context) (more bool, err error) {
	e := s.engine
	last := e.model.Buckets.Count() - 1
	s.reused = true

	waiting := slices.DeleteFunc(slices.Clone(s.lanes), func(l *lane) bool { return l.started })
	next := waiting[:min(len(waiting), e.Concurrency())]

	err = s.run(ctx, next, func(l *lane) error {
		if e.keepsLanesOpen() {
			return l.forward(ctx, last)
		}
		return l.backward(ctx, last)
	})
	return len(next) > 0, err
}

// Gather runs the forward pass, and computes the model's BatchLoss. allGather gets the outputs of all lanes of the job, and fills in
// those of the other nodes. Every node computes the same loss, and the owner of lane 0 counts it.
func (s *Step) Gather(ctx context.Context, allGather func(outputs [][]float32) error) error {
	m := s.engine.model
	cfg := s.engine.cfg
	if err := s.forward(ctx, m.Buckets.Count()-1); err != nil {
		return err
	}

	batches := make([]shard.Batch, cfg.Sampler.Lanes)
	outputs := make([][]float32, cfg.Sampler.Lanes)
	for i := range batches {
		cfg.Data.Batch(&batches[i], cfg.Sampler, s.number, i)
		outputs[i] = make([]float32, batches[i].Rows*m.BatchLoss.Width)
	}

	own := s.nonEmpty()
	for _, l := range own {
		outputs[l.number] = l.pass.Result().Outputs
	}

	if err := allGather(outputs); err != nil {
		return fmt.Errorf("%w: %w", errInterrupted, err)
	}
	if len(own) == 0 {
		return nil
	}

	gradient, counters := m.BatchLoss.Compute(batches, outputs)
	for _, l := range own {
		l.pass.SetOutputGradient(gradient[l.number])
		if l.number == 0 {
			s.batchLoss = counters
		}
	}
	return nil
}

// Backward computes a bucket of each lane's gradient, after what remains of the forward pass. It returns the sum of the lanes'
// counters.
func (s *Step) Backward(ctx context.Context, bucket int) (allreduce.Counters, error) {
	m := s.engine.model

	// While all lanes run through one bucket, there is time to upload the weights of the next.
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

// MaxExponents sets exps, [blocks of the bucket], to the largest exponents in the lanes' gradients.
func (s *Step) MaxExponents(exps []byte) {
	var all [][]byte
	for _, l := range s.nonEmpty() {
		all = append(all, l.exps)
	}

	clear(exps)
	allreduce.MergeExponents(exps, all...)
}

// Quantize converts the lanes' gradients to integers, with the exponents that all nodes agreed on, and adds them up
// into sum, [size of the bucket]. The sum is complete when finish has returned. The caller must call finish, and
// may do so concurrently with the next Backward.
func (s *Step) Quantize(bucket int, sum []int32, exps []byte) (finish func() error, err error) {
	if s.engine.model.QuantizesOnDevice {
		return s.quantizeOnDevices(sum, exps)
	}

	var gradients []allreduce.Lane
	for _, l := range s.nonEmpty() {
		gradients = append(gradients, l.gradient.Lane(l.noise(bucket)))
	}

	s.engine.cfg.Quantizer.SumLanes(sum, exps, gradients...)
	return func() error { return nil }, nil
}

func (s *Step) quantizeOnDevices(sum []int32, exps []byte) (finish func() error, err error) {
	e := s.engine
	q := e.cfg.Quantizer

	var devices []*device
	for _, l := range s.nonEmpty() {
		if !slices.Contains(devices, l.device) {
			devices = append(devices, l.device)
		}
	}

	var mu sync.Mutex // guards offloaded, and the memory of sum
	var offloaded allreduce.DeviceSum
	onHost := func(gradient allreduce.Lane) {
		mu.Lock()
		defer mu.Unlock()

		if offloaded.Int32 == nil {
			offloaded.Int32 = sum
			q.SumLanes(sum, exps, gradient)
		} else {
			q.AddLanes(sum, exps, gradient)
		}
	}

	downloads := make([]Download, len(devices))
	err = e.onEachDevice(devices, func(i int, d *device) (err error) {
		downloads[i], err = d.Quantize(q, exps, onHost)
		return err
	})

	finish = func() error {
		sums := make([]allreduce.DeviceSum, len(devices))
		releases := make([]func(), len(devices))
		err := e.onEachDevice(devices, func(i int, _ *device) (err error) {
			releases[i] = func() {}
			if downloads[i] != nil {
				sums[i], releases[i], err = downloads[i]()
			}
			return err
		})
		if err != nil {
			return fmt.Errorf("download the gradient: %w", err)
		}

		allreduce.SumDevices(sum, append(sums, offloaded)...)
		for _, release := range releases {
			release()
		}
		return nil
	}

	if err != nil {
		// The other devices free their sums in finish.
		return nil, worst(fmt.Errorf("quantize the gradient: %w", err), finish())
	}
	return finish, nil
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

	t := Timing{Step: s.number, Took: s.took}
	for _, l := range s.nonEmpty() {
		t.Lanes++
		t.Tokens += l.batch.Rows * rowLength(&l.batch)
	}
	return t
}
