package doctor

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/dustin/go-humanize/english"

	"carillon"
	"carillon/allreduce"
	"carillon/backend"
	"carillon/model/devicestate"
	"carillon/model/steptime"
	"carillon/plan/estimate"
)

// measure opens the devices in this process, and benchmarks the first one and its copies to the second. The nodes of the test job
// must have exited.
func (d *doctor) measure(ctx context.Context, j *testJob) {
	o := d.env.BackendOptions(0)
	o.Name = j.choice.Name
	o.Tried = true
	o.Devices = j.choice.Devices
	o.ProgramDir = filepath.Join(j.dir, "programs") // An empty cache makes the first lane compile its programs.

	be, err := backend.Open(ctx, o)
	if !d.check("XLA_FLAGS", os.Getenv("XLA_FLAGS"), err) {
		return
	}
	defer be.Close()

	m := &meter{device: be, job: j}
	report := func(name string, measure func() (string, error)) {
		if ctx.Err() == nil {
			text, err := measure()
			d.check(name, text, err)
		}
	}

	report("copies", m.copies)
	if len(be.Devices()) > 1 {
		report("between devices", m.peerCopies)
	}
	report("one wait", m.waits)
	if j.choice.Kind != backend.TPU {
		report("update", m.update)
	}
	report("LoRA lane", func() (string, error) { return m.lane(ctx, standardAttention) })
	if mayHaveFlashAttention(j.choice) {
		report("with flash", func() (string, error) { return m.lane(ctx, flashAttention) })
	}
	if len(be.Devices()) > 1 {
		report("spread weights", func() (string, error) { return m.spread(ctx) })
	}
	report("cached programs", func() (string, error) { return m.cachedPrograms(ctx) })

	// This check tries to exhaust the device's memory. It comes last, because the device may not recover from that.
	if be.Choice().Memory > 0 {
		report("out of memory", m.outOfMemory)
	}
}

// Values for the flash argument of meter.lane and meter.measureLane.
const (
	standardAttention = false
	flashAttention    = true
)

// meter measures a device. Its methods return a line of the report.
type meter struct {
	device   *backend.Backend
	job      *testJob
	gradient []float32 // gradient from freshly compiled programs, which cachedPrograms must reproduce
}

func (m *meter) copies() (string, error) {
	up, down, err := backend.MeasureCopies(m.device, m.job.copyBytes)
	return fmt.Sprintf("%s to the device, %s from it; the estimate assumes %s", rate(up), rate(down), rate(steptime.CopyRate)), err
}

func rate(bytesPerSecond float64) string { return humanize.Bytes(uint64(bytesPerSecond)) + "/s" }

func (m *meter) peerCopies() (string, error) {
	all := m.device.Devices()
	measured, err := backend.MeasurePeerCopies(all[0], all[1], m.job.copyBytes)
	assumed := steptime.AssumedDevice(m.device.Choice()).PeerRate()
	return fmt.Sprintf("%s from the first to the second; the estimate assumes %s", rate(measured), rate(assumed)), err
}

func (m *meter) waits() (string, error) {
	program, download, err := backend.MeasureWaits(m.device)
	assumed := time.Duration(steptime.WaitSeconds * float64(time.Second))
	return fmt.Sprintf("%v for a program, %v for a download; the estimate assumes %v for a program", program, download, assumed), err
}

// update runs the self-test that a node runs before it keeps the optimizer state on its devices.
func (m *meter) update() (string, error) {
	var all []devicestate.Device
	for _, d := range m.device.Devices() {
		programs := backend.NewPrograms(d.Compute())
		defer programs.Close()
		all = append(all, devicestate.Device{Memory: d.Offload(), Programs: programs})
	}

	q, err := allreduce.NewQuantizer(allreduce.Q10, lanes)
	if err != nil {
		return "", err
	}
	return "AdamW on " + english.Plural(len(all), "device", "") + " gives the bits of the host", devicestate.SelfTest(all, q, lanes)
}

// spread runs the LoRA lane with the frozen weights spread over the devices.
func (m *meter) spread(ctx context.Context) (string, error) {
	before := m.device.Offload().Stats().Peer
	l, err := m.measureLane(ctx, m.device.Devices(), standardAttention)
	if err != nil {
		return "", err
	}

	if !slices.Equal(l.Gradient, m.gradient) {
		return "", errors.New("the gradient differs from that of one device")
	}
	copied := m.device.Offload().Stats().Peer - before
	return "the same gradient, with " + humanize.Bytes(uint64(copied)) + " of frozen weights from the other devices", nil
}

func (m *meter) outOfMemory() (string, error) {
	refusal, err := backend.ExhaustMemory(m.device)
	if refusal == "" {
		return "twice the usable memory could be allocated", err
	}
	return "recognized, and the device still works: " + refusal, err
}

func (m *meter) measureLane(ctx context.Context, devices []*backend.Backend, flash bool) (estimate.Lane, error) {
	p, err := m.job.plan(ctx, carillon.Env{Offline: true}, "lora", fmt.Sprint("flash_attention=", flash))
	if err != nil {
		return estimate.Lane{}, err
	}
	return estimate.MeasureLoRALane(devices, p.Spec)
}

// lane times the forward and backward pass of one micro-batch with LoRA. It reports the total time divided by the
// number of transformer blocks, since the test model's other layers take negligible time.
func (m *meter) lane(ctx context.Context, flash bool) (string, error) {
	l, err := m.measureLane(ctx, m.device.Devices()[:1], flash)
	if !flash {
		m.gradient = l.Gradient // cachedPrograms compares its gradient with this one.
	}
	if err != nil {
		return "", err
	}

	blocks := time.Duration(m.job.layers)
	bound := fmt.Sprintf("the estimate assumes %v", l.Assumed/blocks)
	if l.Assumed == 0 {
		bound = humanize.SIWithDigits(l.FLOPs/float64(blocks), 1, "FLOP")
	}
	return fmt.Sprintf("%v for each block (%s); waits: %d programs, %d downloads; activations %s, predicted %s",
		l.Time/blocks, bound, l.Programs, l.Downloads, humanize.Bytes(uint64(l.Activations)), humanize.Bytes(uint64(l.Predicted))), nil
}

// cachedPrograms runs the lane again, and checks that its compiled programs come from the cache and give the same gradient.
func (m *meter) cachedPrograms(ctx context.Context) (string, error) {
	compiledBefore, loadedBefore := backend.Compilations()
	l, err := m.measureLane(ctx, m.device.Devices()[:1], standardAttention)
	if err != nil {
		return "", err
	}

	compiled, loaded := backend.Compilations()
	switch {
	case compiled > compiledBefore:
		return "", fmt.Errorf("%d were compiled again", compiled-compiledBefore)
	case !slices.Equal(l.Gradient, m.gradient):
		return "", errors.New("their gradient differs from that of the compiled programs")
	}
	return fmt.Sprintf("%d loaded, and none compiled again", loaded-loadedBefore), nil
}
