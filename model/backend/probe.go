package backend

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"

	"github.com/gomlx/compute"

	"carillon/internal/subprocess"
)

// ProbeCommand is the process that tests a device, which Options.Prober starts: it opens
// the plugin, runs the trial graph, compares the results with the Go backend's and prints
// a TestResult as one line of JSON. It ends when ctx ends, or soon after stdin closes.
func ProbeCommand(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) error {
	return probeWith(ctx, args, stdin, stdout, stderr, runTrialGraph)
}

// A trialFunc is runTrialGraph, or a test's.
type trialFunc func(b compute.Backend, n int) ([][]trialOutput, error)

func probeWith(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer, runReference trialFunc) error {
	flags := flag.NewFlagSet("probe", flag.ContinueOnError)
	flags.SetOutput(stderr)
	o := Options{Tried: true, Log: slog.New(slog.NewTextHandler(stderr, nil))}
	flags.StringVar(&o.Name, "backend", "", "the device to test: cuda:FILE or tpu:FILE, or another backend")
	flags.IntVar(&o.Threads, "threads", 0, "size of XLA's thread pool on the host")
	flags.Var((*DeviceList)(&o.Devices), "use-devices", "device indices (default: all)")
	flags.BoolVar(&o.FlashAttention, "flash-attention", false, "compare flash attention with plain attention instead")
	if err := flags.Parse(args); err != nil {
		return err
	}
	if err := subprocess.RequireFlags(flags, "backend"); err != nil {
		return err
	}
	ctx, stop := subprocess.Context(ctx, stdin)
	defer stop()
	result, err := probe(ctx, o, runReference)
	if err != nil {
		result.Error = oneLine(err)
	}
	return json.NewEncoder(stdout).Encode(result)
}

// probe opens the backend in this process and compares its results with those that
// runReference gets from the Go backend.
func probe(ctx context.Context, o Options, runReference trialFunc) (TestResult, error) {
	be, err := Open(ctx, o)
	if err != nil {
		return TestResult{}, cmp.Or(errors.Unwrap(err), err) // the parent names the backend
	}
	c := be.choice
	result := TestResult{Device: cmp.Or(c.Device, c.Kind), Memory: c.Memory, Exclusive: c.Exclusive, Unused: c.Unused, Notes: c.Notes}

	if o.FlashAttention {
		for _, device := range be.Devices() {
			if err := tryFlashAttention(device.Compute()); err != nil {
				return result, err
			}
		}
		return result, nil
	}
	o.Name = Go
	reference, err := Open(ctx, o)
	if err != nil {
		return result, err
	}
	want, err := runReference(reference.Compute(), 1)
	if err != nil {
		return result, err
	}
	for _, device := range be.Devices() {
		if failure := result.add(device, want[0]); failure != nil {
			err = failure
		}
	}
	if len(result.Passed) > 0 {
		return result, nil
	}
	return result, err
}

// add tests a device.
func (r *TestResult) add(device *Backend, want []trialOutput) error {
	runs, err := runTrialGraph(device.Compute(), trialRuns)
	worst := 0.0
	if err == nil {
		worst, err = compareOutputs(runs, want)
	}
	if err != nil {
		r.Failed = append(r.Failed, fmt.Sprintf("device %d is not used: %s", device.number, oneLine(err)))
		return err
	}
	r.Passed = append(r.Passed, device.number)
	r.Worst = max(r.Worst, worst)
	return nil
}
