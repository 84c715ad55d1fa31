package devicestate

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/gomlx/compute"
	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/dtypes/bfloat16"
	"github.com/gomlx/compute/shapes"

	"carillon/allreduce"
	"carillon/backend"
	"carillon/backend/offload"
	"carillon/checkpoint"
	"carillon/engine"
	"carillon/internal/parallel"
	"carillon/job/rng"
	"carillon/model/devicequant"
	"carillon/train/optim"
)

// ErrInexact says that the devices do not compute the bits of the host.
var ErrInexact = errors.New("the devices' update differs from the host's")

// SelfTest runs two steps on a small made-up state, on the devices and on the host, and compares the results. It returns
// engine.ErrBadCopy if a copy between two devices changes values, offload.ErrNoDirectCopies if it passes through the host,
// ErrInexact if their arithmetic differs, or the error of a device. The job has the given quantizer and number of lanes. SelfTest does
// not call Device.SetWeights.
func SelfTest(devices []Device, q allreduce.Quantizer, lanes int) error {
	const blocksPerDevice = 16
	received := func() int64 { return devices[0].Memory.Stats().Peer }

	before := received()
	if err := newTrial(devices, q, lanes, (len(devices)*blocksPerDevice-1)*allreduce.Block+77).run(2); err != nil {
		return err
	}

	if len(devices) > 1 && received() == before {
		return offload.ErrNoDirectCopies
	}
	return nil
}

// trial compares a state on devices with one on the host. Its values have every magnitude, down to denormals and zero.
type trial struct {
	layout  Layout
	devices []Device
	adam    optim.AdamW

	host    [3][]float32
	weights [][]compute.Buffer // what each device has for its passes
}

// The first parameters of a trial are float32 for the passes, and the others bfloat16.
const trialFloat32 = 300

func newTrial(devices []Device, q allreduce.Quantizer, lanes, size int) *trial {
	t := &trial{
		layout: Layout{
			Buckets:   engine.Buckets{0, size},
			Weights:   [][]shapes.Shape{{shapes.Make(dtypes.Float32, trialFloat32), shapes.Make(dtypes.BFloat16, size-trialFloat32)}},
			Quantizer: q,
			Lanes:     lanes,
		},
		devices: slices.Clone(devices),
		adam: optim.AdamW{Beta1: 0.9, Beta2: 0.999, Epsilon: 1e-8, WeightDecay: 0.01, Groups: []optim.ParamGroup{
			{From: trialFloat32, To: size / 2, Decay: true},
			{From: size / 2, To: size, Decay: true, Rate: 3},
		}},
		weights: make([][]compute.Buffer, len(devices)),
	}

	for k := range t.host {
		t.host[k] = madeUp(rng.NewKey(0, rng.ForFingerprint, uint64(k)), size, 1)
	}
	for i, x := range t.host[2] {
		t.host[2][i] = max(x, -x)
	}

	for i := range t.devices {
		t.devices[i].SetWeights = func(_ int, weights []compute.Buffer) error {
			free(t.weights[i]...)
			t.weights[i] = weights
			return nil
		}
	}
	return t
}

// madeUp returns random numbers. Each run of the given length has one magnitude: about 1 for half of the runs, and any smaller one
// for the others.
func madeUp(key rng.Key, size, run int) []float32 {
	values := make([]float32, size)
	for i := range values {
		exponent := min(0, 160-int(key.Uint32(uint64(size+i/run))%320))
		values[i] = float32(math.Ldexp(float64(key.Uniform(uint64(i)))-0.5, exponent))
	}
	return values
}

// Each implements Group.
func (t *trial) Each(work func(i int) error) error {
	return parallel.Each(len(t.devices), len(t.devices), work)
}

// Check implements Group.
func (t *trial) Check() error { return nil }

func (t *trial) run(steps uint64) error {
	s, err := Load(t.layout, t, t.devices, &t.adam, t.host[0], t.host[1], t.host[2])
	if err != nil {
		return err
	}
	defer func() {
		s.Close()
		free(slices.Concat(t.weights...)...)
	}()

	for step := range steps {
		if err := t.step(s, step); err != nil {
			return err
		}
	}
	return t.compareWeights()
}

func (t *trial) step(s *State, number uint64) error {
	const tokens = 1237
	q := t.layout.Quantizer
	noise := rng.NewKey(0, rng.ForRequantize, number)

	sum, exps, err := t.reduce(s, number)
	if err != nil {
		return err
	}
	squares, err := s.FinishSum(0, noise, tokens)
	if err != nil {
		return err
	}

	step := optim.Step{AdamW: &t.adam, Updates: number, LearningRate: 1e-3, Clip: 0.7, Tokens: tokens}
	if err := s.Update(step); err != nil {
		return err
	}

	q.Requantize(sum, exps, noise, 0)
	_, packed := allreduce.Pack(nil, exps, sum, allreduce.Counters{})
	mean := optim.NewMean(len(sum), tokens)
	if err := q.Dequantize(packed, mean.Divide); err != nil {
		return err
	}

	update := t.adam.Updater(t.host[0], t.host[1], t.host[2], step.Updates, step.LearningRate, step.Clip)
	q.DequantizeRange(packed, 0, len(sum), func(at int, gradient []float32) {
		optim.Divide(gradient, tokens)
		update(at, gradient)
	})

	if squares != mean.Squares() || s.Checksums() != checkpoint.ChecksumsOf(t.host[0], t.host[1], t.host[2], 0) {
		return ErrInexact
	}
	return nil
}

// reduce gives each device a lane, as far as the job has lanes, and adds them up there. It returns the host's sum of them.
func (t *trial) reduce(s *State, step uint64) (sum []int32, exps []byte, err error) {
	size := t.layout.Buckets.Size(0)
	sum = make([]int32, size)
	exps = make([]byte, allreduce.Blocks(size))

	var lanes []allreduce.Lane
	key := rng.NewKey(0, rng.ForRounding, step)
	gradient := madeUp(key, size, allreduce.Block)
	allreduce.MaxExponents(exps, gradient)
	for i := range min(len(t.devices), t.layout.Lanes) {
		lanes = append(lanes, allreduce.Lane{Gradient: gradient, Noise: rng.NewKey(0, rng.ForRounding, step, uint64(i))})
	}
	t.layout.Quantizer.SumLanes(sum, exps, lanes...)

	sums := engine.PartialSums{OnDevice: make([]engine.Sum, len(t.devices))}
	for i, lane := range lanes {
		values := make([]int32, size)
		t.layout.Quantizer.SumLanes(values, exps, lane)

		b, err := upload(t.devices[i], values, len(exps), allreduce.Block)
		if err != nil {
			sums.Close()
			return nil, nil, err
		}
		sums.OnDevice[i] = devicequant.SumOf(b)
	}

	finish, err := s.ReduceScatter(0, sums, exps)
	if err != nil {
		return nil, nil, err
	}
	return sum, exps, finish()
}

// compareWeights checks what each device has for its passes.
func (t *trial) compareWeights() error {
	want := t.host[0]
	for _, weights := range t.weights {
		wide, wideErr := backend.Download[float32](weights[0])
		narrow, err := backend.Download[bfloat16.BFloat16](weights[1])
		if err := errors.Join(wideErr, err); err != nil {
			return err
		}

		isRounded := func(got bfloat16.BFloat16, x float32) bool { return got == bfloat16.FromFloat32(x) }
		if !slices.Equal(wide, want[:trialFloat32]) || !slices.EqualFunc(narrow, want[trialFloat32:], isRounded) {
			return fmt.Errorf("%w in the conversion to bfloat16", ErrInexact)
		}
	}
	return nil
}
