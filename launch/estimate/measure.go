package estimate

import (
	"errors"
	"slices"
	"time"

	"carillon/job"
	"carillon/job/rng"
	"carillon/launch/steptime"
	"carillon/methods"
	"carillon/model"
	"carillon/model/backend"
	"carillon/shard"
)

// Lane holds the measured and the predicted cost of one lane's forward and backward pass on a device.
type Lane struct {
	Time, Roofline         time.Duration // measured time and its lower bound, which is 0 for an unknown device
	FLOPs                  float64
	Programs, Downloads    int64 // how many programs and downloads the host waited for
	Activations, Predicted int64 // measured and predicted peak bytes, including the libraries' workspaces
	Gradient               []float32
}

// MeasureLoRALane measures one lane of a causal language model on a device, with the job's longest batch. It replaces
// the job's method with LoRA of rank 8. The caller cannot do that, because a recipe refuses LoRA on random weights.
func MeasureLoRALane(device *backend.Backend, spec job.Spec) (l Lane, err error) {
	settings := model.SettingsOf(spec)
	settings.Method = "lora"
	settings.LoRA = &job.LoRA{R: 8, LoraAlpha: 8, TargetModules: []string{methods.AllLinear}}

	m, err := model.Load(device, settings.BaseModel, settings.Options())
	if err != nil {
		return l, err
	}
	defer func() { err = errors.Join(err, m.Close()) }()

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
	err = l.addRoofline(device.Choice(), settings)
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

func (l *Lane) addRoofline(c backend.Choice, settings model.Settings) error {
	kernels, err := model.Kernels(c.Kind, settings)
	device, isKnown := steptime.DeviceOf(c.Device, c.Memory)
	for _, k := range kernels {
		l.FLOPs += k.FLOPs
		if isKnown {
			l.Roofline += time.Duration(device.Roofline(k) * float64(time.Second))
		}
	}
	return err
}
