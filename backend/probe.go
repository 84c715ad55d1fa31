package backend

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gomlx/compute"

	"carillon/internal/flash"
	"carillon/internal/subprocess"
)

// probeTimeout limits the device test. From a cold disk, a GPU's plugin needs a minute to load its
// gigabyte of libraries.
const probeTimeout = 3 * time.Minute

// A TestResult is what the device test's process reports, as one line of JSON.
type TestResult struct {
	Error  string   `json:"error,omitempty"`  // why the device must not be used, or ""
	Device string   `json:"device"`           // the device's model, as the plugin reports it
	Memory int64    `json:"memory"`           // the bytes that XLA may allocate on a device; 0 if unknown
	Passed []int    `json:"passed"`           // the numbers of the devices that may be used
	Failed []string `json:"failed,omitempty"` // the reason for each device that has failed the test
	Worst  float64  `json:"worst"`            // the largest difference from the Go backend, relative to its tensor's largest value

	// The remaining fields are copied from the Choice of the backend that the test has opened.
	NominalMemory int64    `json:"nominal_memory,omitempty"` // the size of each device, in bytes
	Capability    float64  `json:"capability,omitempty"`     // their compute capability
	Exclusive     bool     `json:"exclusive,omitempty"`      // only one process at a time can open the devices
	Unused        []string `json:"unused,omitempty"`         // a reason for each of the machine's devices that was not opened
	Notes         []string `json:"notes,omitempty"`          // what the user should know about the devices

	// These are as in Choice.
	FlashKernels flash.Kernels `json:"-"`
	FlashFailure string        `json:"-"`
}

// Test checks a backend, given by its Choice.Name, in a separate process, because a device may crash or hang.
// It returns an error if the backend must not be used. Open and Choose call it for GPUs and TPUs.
func (o Options) Test(ctx context.Context, name string) (TestResult, error) {
	if len(o.Prober) == 0 {
		return TestResult{}, errors.New("this program has no probe process to test a device")
	}
	if o.Progress != nil {
		fmt.Fprintf(o.Progress, "testing %s in a separate process\n", name)
	}

	process := probeProcess{
		command: append(slices.Clone(o.Prober), "--backend", name, "--threads", strconv.Itoa(o.Threads)),
		env:     o.ProberEnv,
		timeout: probeTimeout,
	}
	result, err := process.on(o.Devices).result(ctx)
	if err != nil {
		return result, err
	}

	// Skip the test of flash attention on a TPU, which lacks it. Package model tells the user if a recipe asks for it.
	kernels := Choice{Kind: CUDA, Device: result.Device}.NominalFlashKernels()
	isWorthTrying := o.TryFlashAttention && kernels != 0
	if !(o.FlashAttention || isWorthTrying) || strings.HasPrefix(name, TPU) {
		return result, nil
	}

	result.FlashKernels, err = process.on(result.Passed).workingKernels(ctx, kernels|flash.Usual)
	switch {
	case err == nil:
	case ctx.Err() != nil:
		return result, ctx.Err()
	case o.FlashAttention && result.FlashKernels == 0:
		return result, fmt.Errorf(
			"%w: %w; set flash_attention: false, which is slower and needs more memory, and report it with the output of carillon doctor",
			ErrFlashAttention, err)
	default:
		result.FlashFailure = oneLine(err)
	}
	return result, nil
}

// ErrFlashAttention is wrapped by the error for a device that works, but not with flash attention.
var ErrFlashAttention = errors.New("flash attention fails its test on this device")

// A probeProcess describes a child process that tests a device.
type probeProcess struct {
	command []string
	env     []string // additional environment variables
	timeout time.Duration
}

// on returns a copy of p that tests only these devices; nil means all.
func (p probeProcess) on(devices DeviceList) probeProcess {
	if len(devices) > 0 {
		p.command = append(slices.Clip(p.command), "--use-devices", devices.String())
	}
	return p
}

// result runs the process, and turns a failure that it reports into an error.
func (p probeProcess) result(ctx context.Context) (TestResult, error) {
	result, err := p.run(ctx)
	if err != nil {
		return result, err
	}
	if result.Error != "" {
		return result, errors.New(result.Error)
	}
	return result, nil
}

// run starts the process and waits for it. It kills the process after the timeout, or when ctx ends.
func (p probeProcess) run(ctx context.Context) (TestResult, error) {
	var stdout, stderr bytes.Buffer
	command := subprocess.Command{
		Args:   p.command,
		Env:    append(os.Environ(), p.env...),
		Stdout: &stdout,
		Stderr: &stderr,

		// A process that hangs in the driver cannot be killed, so stop waiting for it to exit after this long.
		AbandonAfter: 5 * time.Second,
	}
	child, err := command.Start()
	if err != nil {
		return TestResult{}, fmt.Errorf("start its test: %w", err)
	}

	ctx, cancel := context.WithTimeoutCause(ctx, p.timeout, fmt.Errorf("its test took longer than %s", p.timeout))
	defer cancel()
	if err := child.Wait(ctx, nil); err != nil {
		return TestResult{}, err
	}
	return parseProbeResult(stdout.Bytes(), stderr.Bytes(), child.Err())
}

// parseProbeResult returns the result that a finished probe process has printed. If there is none, the
// error quotes the most informative line of stderr.
func parseProbeResult(stdout, stderr []byte, exitErr error) (TestResult, error) {
	if exitErr != nil {
		return TestResult{}, fmt.Errorf("its test ended with %w%s", exitErr, crashLine(stderr))
	}

	var result TestResult
	lines := bytes.Split(bytes.TrimSpace(stdout), []byte("\n"))
	if err := json.Unmarshal(lines[len(lines)-1], &result); err != nil {
		return TestResult{}, fmt.Errorf("its test printed no result%s", crashLine(stderr))
	}
	return result, nil
}

// crashLines matches lines that say why a process died, in XLA's log or from the Go
// runtime.
var crashLines = regexp.MustCompile(`(?m)^(F\d{4} .*|.*Unknown flags? in XLA_FLAGS.*|panic: .*|fatal error: .*|SIG[A-Z]+: .*)$`)

// crashLine returns a suffix for an error message, such as ": panic: out of memory", or "" if stderr is empty.
func crashLine(stderr []byte) string {
	text := strings.TrimSpace(string(stderr))

	line := crashLines.FindString(text)
	if line == "" {
		line = text[strings.LastIndexByte(text, '\n')+1:] // Fall back to the last line.
	}

	line = strings.TrimSpace(line)
	if line == "" {
		return ""
	}
	return ": " + line
}

// ProbeCommand is the main function of the process that Options.Prober starts to test a device. It opens
// the plugin, runs a small fixed computation (the probe graph), compares the results with the Go backend's, and prints
// a TestResult as one line of JSON. It ends when ctx ends, or soon after stdin closes.
func ProbeCommand(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) error {
	return probeWith(ctx, args, stdin, stdout, stderr, runProbeGraph)
}

// A probeFunc runs the probe graph n times. Tests substitute one that returns wrong values.
type probeFunc func(b compute.Backend, n int) ([][]probeOutput, error)

func probeWith(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer, runReference probeFunc) error {
	flags := flag.NewFlagSet("probe", flag.ContinueOnError)
	flags.SetOutput(stderr)
	o := Options{Tried: true, Log: slog.New(slog.NewTextHandler(stderr, nil))}
	flags.StringVar(&o.Name, "backend", "", "the device to test: cuda:FILE or tpu:FILE, or another backend")
	flags.IntVar(&o.Threads, "threads", 0, "size of XLA's thread pool on the host")
	flags.Var((*DeviceList)(&o.Devices), "use-devices", "device indices (default: all)")
	flags.IntVar((*int)(&o.FlashKernels), "flash-kernels", 0, "compare these kernels of flash attention with plain attention instead")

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
func probe(ctx context.Context, o Options, runReference probeFunc) (TestResult, error) {
	be, err := Open(ctx, o)
	if err != nil {
		// Strip the backend's name from the error, because the parent process adds it.
		return TestResult{}, cmp.Or(errors.Unwrap(err), err)
	}

	c := be.choice
	result := TestResult{
		Device:        cmp.Or(c.Device, c.Kind),
		Memory:        c.Memory,
		NominalMemory: c.NominalMemory,
		Capability:    c.Capability,
		Exclusive:     c.Exclusive,
		Unused:        c.Unused,
		Notes:         c.Notes,
	}

	if o.FlashKernels != 0 {
		return result, be.testFlashAttention(o.FlashKernels)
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

	var lastErr error
	for _, device := range be.Devices() {
		worst, err := probeDevice(device, want[0])
		if err != nil {
			result.Failed = append(result.Failed, fmt.Sprintf("device %d is not used: %s", device.number, oneLine(err)))
			lastErr = err
			continue
		}
		result.Passed = append(result.Passed, device.number)
		result.Worst = max(result.Worst, worst)
	}

	if len(result.Passed) == 0 {
		return result, lastErr
	}
	return result, nil
}

// probeDevice runs the probe graph on one device, and returns the largest relative error of its outputs.
func probeDevice(device *Backend, want []probeOutput) (worst float64, err error) {
	runs, err := runProbeGraph(device.Compute(), probeRuns)
	if err != nil {
		return 0, err
	}

	if device.Kind() == TPU {
		allowApproximations(runs[0])
	}
	return compareOutputs(runs, want)
}
