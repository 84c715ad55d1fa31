package estimate

import (
	"errors"
	"math"
	"slices"
	"time"

	"carillon/backend"
	"carillon/job"
	"carillon/job/layout"
	"carillon/job/rng"
	"carillon/methods"
	"carillon/model"
	"carillon/model/steptime"
	"carillon/shard"
)

// Lane holds the measured and the predicted cost of one lane's forward and backward pass on a device.
type Lane struct {
	// Time is the median duration of the pass. Assumed is what the estimate computes from the device's peak
	// FLOP/s and memory bandwidth, or 0 if those are unknown.
	Time, Assumed          time.Duration
	FLOPs                  float64
	Programs, Downloads    int64 // how often the host waited for a compiled program, and for a copy from the device
	Activations, Predicted int64 // measured and predicted peak bytes, including the libraries' workspaces
	Gradient               []float32
}

// MeasureLoRALane measures one lane of a causal language model on the first of some devices, with the job's longest batch. The frozen
// weights are spread over all of them.
//
// It uses LoRA of rank 8, whatever the job's method is. This allows LoRA to be measured on a model with random weights
// (reinit_weights). A recipe cannot ask for that, because it allows random weights only with method full.
func MeasureLoRALane(devices []*backend.Backend, spec job.Spec) (l Lane, err error) {
	settings := model.SettingsOf(spec)
	settings.Layout = layout.Plan{} // The lane has micro_batch_size of the longest examples, which share nothing.
	settings.Method = "lora"
	settings.LoRA = &job.LoRA{R: 8, LoraAlpha: 8, TargetModules: []string{methods.AllLinear}}

	options := settings.Options()
	options.SpreadLimit = math.MaxInt64
	models, err := model.LoadOn(devices, settings.BaseModel, options)
	if err != nil {
		return l, err
	}
	defer func() {
		for _, m := range models {
			err = errors.Join(err, m.Close())
		}
	}()

	device, m := devices[0], models[0]
	s, err := m.NewSession(settings)
	if err != nil {
		return l, err
	}
	defer func() { err = errors.Join(err, s.Close()) }()

	if err := l.run(device, s, settings.Batching); err != nil {
		return l, err
	}

	memory, err := s.GradientMemory(settings)
	if err != nil {
		return l, err
	}
	l.Predicted = memory.Activations
	err = l.addAssumed(device.Choice(), settings)
	return l, err
}

func (l *Lane) run(device *backend.Backend, s *model.Session, batching job.Batching) (err error) {
	ones := slices.Repeat([]int32{1}, batching.MicroBatchSize*batching.LongestBucket())
	batch := shard.Batch{Rows: batching.MicroBatchSize, Len: batching.LongestBucket(), Tokens: ones, Labels: ones, Mask: ones}
	l.Gradient = make([]float32, s.Size())

	const repetitions = 9
	l.Time, err = backend.MedianTime(repetitions, func() error {
		device.Offload().ResetPeak()
		before := device.Offload().Stats()
		_, err := s.Gradient(batch, rng.Key{}, l.Gradient)
		after := device.Offload().Stats()
		l.Programs = after.Programs - before.Programs
		l.Downloads = after.Downloads - before.Downloads
		l.Activations = after.Peak - before.Used
		return err
	})
	return err
}

func (l *Lane) addAssumed(c backend.Choice, settings model.Settings) error {
	kernels, err := model.Kernels(c.Kind, settings)
	device, isKnown := steptime.DeviceOf(c.Device, c.Memory)
	for _, k := range kernels {
		l.FLOPs += k.FLOPs
		if isKnown {
			l.Assumed += time.Duration(device.KernelSeconds(k) * float64(time.Second))
		}
	}
	return err
}
