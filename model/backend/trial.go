package backend

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"carillon/internal/subprocess"
)

// trialTimeout limits a trial. From a cold disk, a GPU's plugin needs a minute to load its
// gigabyte of libraries.
const trialTimeout = 3 * time.Minute

// A TestResult is what the device test's process reports, as one line of JSON.
type TestResult struct {
	Error  string   `json:"error,omitempty"`  // why the device must not be used, or ""
	Device string   `json:"device"`           // as the plugin describes it
	Memory int64    `json:"memory"`           // the bytes that XLA may allocate on it; 0: not known
	Passed []int    `json:"passed"`           // the numbers of the devices that may be used
	Failed []string `json:"failed,omitempty"` // what is wrong with each of the others
	Worst  float64  `json:"worst"`            // the largest difference from the Go backend, relative to the largest value of its tensor

	// These are as in Choice.
	Exclusive bool     `json:"exclusive,omitempty"`
	Unused    []string `json:"unused,omitempty"`
	Notes     []string `json:"notes,omitempty"`
}

// Test checks the backend with a Choice.Name in a separate process, which may crash or hang. It
// returns an error if the backend must not be used. Open and Choose do it for GPUs and TPUs.
func (o Options) Test(ctx context.Context, name string) (TestResult, error) {
	if len(o.Prober) == 0 {
		return TestResult{}, errors.New("this program has no probe process to test a device")
	}
	if o.Progress != nil {
		fmt.Fprintf(o.Progress, "testing %s in a separate process\n", name)
	}
	t := trial{command: append(slices.Clone(o.Prober), "--backend", name, "--threads", strconv.Itoa(o.Threads)), env: o.ProberEnv, timeout: trialTimeout}
	result, err := t.on(o.Devices).result(ctx)
	if err != nil || !o.FlashAttention || strings.HasPrefix(name, TPU) { // the model says that a TPU has none
		return result, err
	}
	t.command = append(t.command, "--flash-attention")
	if _, err := t.on(result.Passed).result(ctx); err != nil {
		return result, fmt.Errorf(
			"%w: %w; set flash_attention: false, which is slower and needs more memory, and report it with the output of carillon doctor",
			ErrFlashAttention, err)
	}
	return result, nil
}

// ErrFlashAttention is in the chain of the error of a device that works, but not with flash attention.
var ErrFlashAttention = errors.New("flash attention fails its test on this device")

// on returns the trial for some devices; nil means all.
func (t trial) on(devices DeviceList) trial {
	if len(devices) > 0 {
		t.command = append(slices.Clip(t.command), "--use-devices", devices.String())
	}
	return t
}

// result is run, with the error that the process has reported.
func (t trial) result(ctx context.Context) (TestResult, error) {
	result, err := t.run(ctx)
	if err == nil && result.Error != "" {
		err = errors.New(result.Error)
	}
	return result, err
}

// A trial is a process that tests a device.
type trial struct {
	command []string
	env     []string // added to this process's
	timeout time.Duration
}

// run waits until the process ends, or kills it after the timeout or when ctx ends.
func (t trial) run(ctx context.Context) (TestResult, error) {
	var stdout, stderr bytes.Buffer
	command := subprocess.Command{
		Args:   t.command,
		Env:    append(os.Environ(), t.env...),
		Stdout: &stdout,
		Stderr: &stderr,

		// A process that hangs in the driver cannot be killed.
		AbandonAfter: 5 * time.Second,
	}
	child, err := command.Start()
	if err != nil {
		return TestResult{}, fmt.Errorf("start its trial: %w", err)
	}

	ctx, cancel := context.WithTimeoutCause(ctx, t.timeout, fmt.Errorf("its trial took longer than %s", t.timeout))
	defer cancel()
	if err := child.Wait(ctx, nil); err != nil {
		return TestResult{}, err
	}
	return parseTrialResult(stdout.Bytes(), stderr.Bytes(), child.Err())
}

// parseTrialResult returns the result that an ended trial printed. If there is none, the
// error has the most informative line of stderr.
func parseTrialResult(stdout, stderr []byte, err error) (TestResult, error) {
	var result TestResult
	lines := bytes.Split(bytes.TrimSpace(stdout), []byte("\n"))
	parseErr := json.Unmarshal(lines[len(lines)-1], &result)
	switch {
	case err != nil:
		return TestResult{}, fmt.Errorf("its trial ended with %w%s", err, crashLine(stderr))
	case parseErr != nil:
		return TestResult{}, fmt.Errorf("its trial printed no result%s", crashLine(stderr))
	}
	return result, nil
}

// crashLines matches lines that say why a process died, in XLA's log or from the Go
// runtime.
var crashLines = regexp.MustCompile(`(?m)^(F\d{4} .*|.*Unknown flags? in XLA_FLAGS.*|panic: .*|fatal error: .*|SIG[A-Z]+: .*)$`)

// crashLine returns ": " and the most informative line about a crash, or "".
func crashLine(stderr []byte) string {
	line := strings.TrimSpace(string(stderr))
	if match := crashLines.FindString(line); match != "" {
		line = match
	}
	line = strings.TrimSpace(line[strings.LastIndexByte(line, '\n')+1:])
	if line == "" {
		return ""
	}
	return ": " + line
}
