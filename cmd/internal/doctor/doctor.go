// Package doctor checks whether Carillon works on this machine, especially on its GPU or TPU, and prints the results for a
// bug report.
//
// It chooses a backend as a training run does, runs the device test, and trains a small model with random weights twice. Both
// runs must have the same digest. It needs no model and no data, and leaves no file behind unless a run fails.
//
// A failed check becomes a line of the report, and the checks that depend on it are skipped.
package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"

	"github.com/dustin/go-humanize"
	"github.com/shirou/gopsutil/v4/cpu"
	"github.com/shirou/gopsutil/v4/host"

	"carillon"
	"carillon/backend"
	"carillon/backend/nvidia"
	"carillon/internal/hostmemory"
	"carillon/job"
)

// Line is a line of the report: a fact, or the result of a check.
type Line struct {
	Name   string `json:"name"`
	Text   string `json:"text"`
	Failed bool   `json:"failed"`
}

func (l Line) String() string {
	if l.Failed {
		l.Text = "FAILED: " + l.Text
	}
	return fmt.Sprintf("%-16s %s", l.Name, l.Text)
}

// errFailed is returned by Run if a check has failed.
var errFailed = errors.New("a check has failed; put the lines above into your bug report")

type doctor struct {
	env    carillon.Env
	show   func(Line)
	failed bool
}

// Options say what Run does beyond its basic checks.
type Options struct {
	Full  bool   // also test variations such as offloading, and benchmark the first device
	Trace string // output file for a Perfetto trace of the training steps; used only with Full
}

// Run runs the checks, and passes each line to show as soon as it is known. With o.Full it temporarily changes the
// environment variables of this process.
func Run(ctx context.Context, env carillon.Env, o Options, show func(Line)) error {
	if err := backend.CheckName(env.Backend); err != nil {
		return job.BadInput(err)
	}

	d := &doctor{env: env, show: show}
	d.say("machine", describeMachine(ctx))
	d.say("NVIDIA driver", cmp.Or(backend.Driver(backend.CUDA), "none"))
	d.describeGPUs(ctx)
	if flags := backend.UserFlags(); flags != "" {
		d.say("your XLA flags", flags)
	}

	if choice, ok := d.testBackend(ctx); ok {
		d.testTraining(ctx, choice, o)
	}

	if !d.failed {
		return nil
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	return errFailed
}

func (d *doctor) say(name, text string) { d.show(Line{Name: name, Text: text}) }

// check prints the outcome of a check: the given text on success, or err on failure. It reports whether err is nil.
func (d *doctor) check(name, text string, err error) bool {
	if err != nil {
		d.fail(name, err.Error())
		return false
	}

	d.say(name, text)
	return true
}

// fail shows why a check has failed, on one line.
func (d *doctor) fail(name, why string) {
	d.failed = true
	d.show(Line{Name: name, Text: strings.Join(strings.Fields(why), " "), Failed: true})
}

func describeMachine(ctx context.Context) string {
	processor := "an unknown processor"
	if all, err := cpu.InfoWithContext(ctx); err == nil && len(all) > 0 {
		processor = cmp.Or(all[0].ModelName, processor)
	}

	kernel, _ := host.KernelVersionWithContext(ctx)
	return fmt.Sprintf("%s/%s %s, %s, %d cores, %s",
		runtime.GOOS, runtime.GOARCH, kernel, processor, runtime.GOMAXPROCS(0), humanize.Bytes(uint64(hostmemory.Total())))
}

// testBackend chooses the backend, tests it, and prints the results. It returns false if the backend cannot train.
func (d *doctor) testBackend(ctx context.Context) (backend.Choice, bool) {
	o := d.env.BackendOptions(0)
	c, err := backend.Choose(ctx, o)
	if err != nil {
		d.fail("backend", err.Error())
		return c, false
	}

	// A fallback means that XLA or the machine's device could not be used, and a slower backend was chosen. The
	// remaining checks can run on it, but report it as a failure, because it is what the user needs to fix.
	if c.Fallback {
		d.fail("backend", c.Why)
	} else {
		d.say("backend", c.Why)
	}
	if c.Kind == backend.Go {
		return c, true
	}

	result, err := o.Test(ctx, c.Name)
	if !d.check("device test", describeDeviceTest(result), err) {
		return c, false
	}
	for _, why := range result.Failed {
		d.fail("device test", why)
	}

	if mayHaveFlashAttention(c) {
		o.FlashAttention = true
		result, err = o.Test(ctx, c.Name)
		if err == nil && result.FlashFailure != "" {
			err = fmt.Errorf("one of its kernels fails, so jobs that need it get blockwise attention: %s", result.FlashFailure)
		}
		d.check("flash attention", "the same bits in each run, and close to standard attention", err)
	}
	return c, true
}

func describeDeviceTest(r backend.TestResult) string {
	text := fmt.Sprintf("%d x %s: the same bits in each run, and within %.0e of the Go backend", len(r.Passed), r.Device, r.Worst)
	if r.Memory > 0 {
		text += "; " + humanize.Bytes(uint64(r.Memory)) + " can be used"
	}
	return text
}

// describeGPUs shows each GPU that nvidia-smi knows.
func (d *doctor) describeGPUs(ctx context.Context) {
	gpus, err := nvidia.List(ctx)
	if err != nil {
		d.say("GPU", err.Error())
	}

	for _, g := range gpus {
		memory := humanize.Bytes(uint64(g.Memory))
		d.say("GPU", fmt.Sprintf("%s, compute capability %.1f, %s, driver %s", g.Name, g.Capability, memory, g.Driver))
	}
}

func mayHaveFlashAttention(c backend.Choice) bool { return c.HasBF16() && c.Kind != backend.TPU }
