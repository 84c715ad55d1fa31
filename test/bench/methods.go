package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"carillon/backend"
	"carillon/job"
)

// pythonEnv is the environment variable that names a Python interpreter with the packages torch, peft and
// adapters. If it is not set, the fine-tuning methods are not compared with PyTorch.
const pythonEnv = "CARILLON_PYTHON"

// everyMethod matches every method.
var everyMethod = regexp.MustCompile("")

// measured compares Carillon ("ours") with PyTorch ("theirs") for one fine-tuning method on one model. The two
// take turns running a step, and the times and ratios are medians over these pairs of steps.
type measured struct {
	trained         int        // number of trainable parameters
	ours, theirs    float64    // seconds per step
	ratio, cpuRatio float64    // PyTorch's wall time and processor time, divided by Carillon's
	peaks           [2]float64 // peak memory in bytes, ours and theirs
	versions        string
}

// methodPairs returns the default number of steps that Carillon and PyTorch each run to measure a method.
func methodPairs(quick bool) int {
	if quick {
		return 2
	}
	return 10
}

// methodsSection compares Carillon with PyTorch for each model and method whose name, such as "gpt2/lora", matches
// the given pattern. turns is the number of steps that each of them runs.
func methodsSection(ctx context.Context, r *report, turns int, only *regexp.Regexp) error {
	r.section("Each method vs. PyTorch")
	if os.Getenv(pythonEnv) == "" {
		r.printf("Not measured: %s does not name a Python with torch, peft and adapters.\n", pythonEnv)
		return nil
	}

	names := methodNames
	if err := exec.CommandContext(ctx, os.Getenv(pythonEnv), "-c", "import adapters").Run(); err != nil {
		r.printf("The method adapter is not measured: %s cannot import adapters, which needs transformers 4.\n", pythonEnv)
		names = slices.DeleteFunc(slices.Clone(names), func(name string) bool { return name == "adapter" })
	}

	rows := [][]string{
		{
			"model", "method", "trained", "carillon, tokens/s", "PyTorch, tokens/s", "times as fast", "by CPU time", "carillon, MiB",
			"PyTorch, MiB",
		},
	}
	var versions string
	for _, s := range shapes {
		m, err := measureShape(ctx, s, names, turns, only)
		if err != nil {
			return fmt.Errorf("%s beside PyTorch: %w", s.title, err)
		}
		for i, got := range m {
			if got != nil {
				rows = append(rows, got.row(s, names[i]))
				versions = got.versions
			}
		}
	}

	r.describeMethods(turns, versions)
	r.table(rows...)
	return nil
}

func (r *report) describeMethods(turns int, versions string) {
	r.printf("Forward and backward pass on the CPU in float32 (feature: forward only). " +
		"Carillon's time includes the copies of the trainable")
	r.printf("parameters to XLA and of the gradients back. Both use the same random weights and tokens, " +
		"and their results are compared first.")

	var sizes []string
	for _, s := range shapes {
		sizes = append(sizes, fmt.Sprintf("%s %d x %d%s", s.title, s.rows, s.length, s.targets()))
	}
	r.printf("%s tokens; LoRA of rank 8 on %s, bottlenecks of a sixteenth of the width, 20 virtual tokens.",
		strings.Join(sizes, ", "), "queries and values (GPT-2: c_attn)")

	r.printf("Each runs in its own process, and they alternate step by step. Medians over %d pairs; "+
		"memory is the process's peak, including loading.", turns)
	r.printf("%s, PEFT and adapters. `%s=PYTHON go run ./test/bench -methods .`\n", versions, pythonEnv)
}

func (s shape) targets() string {
	if s.target == 0 {
		return ""
	}
	return fmt.Sprintf(" and %d", s.target)
}

// row returns a line of the table.
func (m measured) row(s shape, method string) []string {
	tokens := float64(s.rows * s.length)
	trained := strconv.Itoa(m.trained)
	if m.trained == 0 {
		trained = "-"
	}

	return []string{
		s.title,
		method,
		trained,
		fmt.Sprintf("%.0f", tokens/m.ours),
		fmt.Sprintf("%.0f", tokens/m.theirs),
		fmt.Sprintf("%.2f", m.ratio),
		fmt.Sprintf("%.2f", m.cpuRatio),
		fmt.Sprintf("%.0f", m.peaks[0]/(1<<20)),
		fmt.Sprintf("%.0f", m.peaks[1]/(1<<20)),
	}
}

// measureShape returns a result for each named method. The result is nil for a method that the pattern does not match.
func measureShape(ctx context.Context, s shape, names []string, turns int, only *regexp.Regexp) (all []*measured, err error) {
	dir, err := os.MkdirTemp("", "bench")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)

	for _, method := range names {
		if !only.MatchString(s.name + "/" + method) {
			all = append(all, nil)
			continue
		}

		if _, err := os.Stat(filepath.Join(dir, "config.json")); err != nil {
			write := exec.CommandContext(ctx, os.Getenv(pythonEnv), "test/bench/methods.py", "write", s.name, dir)
			if out, err := write.CombinedOutput(); err != nil {
				return nil, fmt.Errorf("write the model: %w\n%s", err, out)
			}
		}

		m, err := measurePair(ctx, s, method, dir, turns)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", method, err)
		}
		fmt.Fprintf(os.Stderr, "bench: %s %s: %.3f s, PyTorch %.3f s\n", s.title, method, m.ours, m.theirs)
		all = append(all, m)
	}
	return all, nil
}

// measurePair measures a method, with both sides taking steps in turns.
func measurePair(ctx context.Context, s shape, method, dir string, turns int) (m *measured, err error) {
	exe, err := os.Executable()
	if err != nil {
		return nil, err
	}

	ours, err := startStepper(ctx, backend.MallocEnv(), exe, stepVerb, s.name, method, dir, strconv.Itoa(s.lanes))
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, ours.end()) }()

	theirs, err := startPython(ctx, s, method, dir)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, theirs.end()) }()

	if err := sameLoss(method, ours.first, theirs.first); err != nil {
		return nil, err
	}
	m = &measured{trained: ours.first.Trained, versions: theirs.first.Versions}
	return m, m.take(ours, theirs, turns)
}

// startPython starts the process that runs steps in PyTorch.
func startPython(ctx context.Context, s shape, method, dir string) (*stepper, error) {
	return startStepper(ctx, nil, os.Getenv(pythonEnv), "test/bench/methods.py", "step", s.name, method, dir,
		strconv.Itoa(s.rows), strconv.Itoa(s.length), strconv.Itoa(s.target), strconv.Itoa(s.lanes))
}

// sameLoss checks that Carillon and PyTorch have the same number of trainable parameters, and the same first loss.
// The loss is not compared for methods such as prompt tuning, whose random initial values change the model's output:
// the two programs draw different values.
func sameLoss(method string, ours, theirs stepReport) error {
	if ours.Trained != theirs.Trained {
		return fmt.Errorf("%s: %d trainable parameters, PyTorch has %d", method, ours.Trained, theirs.Trained)
	}

	difference := math.Abs(ours.Loss-theirs.Loss) / theirs.Loss
	if !job.MethodNamed(method).ChangesOutput && !(difference < 1e-4) {
		return fmt.Errorf("%s: the loss is %v, with PyTorch %v", method, ours.Loss, theirs.Loss)
	}
	return nil
}

// take runs the steps, and fills in the medians and the peak memory.
func (m *measured) take(ours, theirs *stepper, turns int) error {
	var oursSeconds, theirsSeconds, ratio, cpuRatio []float64
	for turn := range turns {
		order := []*stepper{ours, theirs}
		if turn%2 == 1 {
			order = []*stepper{theirs, ours}
		}
		for _, s := range order {
			if err := s.step(); err != nil {
				return err
			}
		}

		oursSeconds = append(oursSeconds, ours.last.Seconds)
		theirsSeconds = append(theirsSeconds, theirs.last.Seconds)
		ratio = append(ratio, theirs.last.Seconds/ours.last.Seconds)
		cpuRatio = append(cpuRatio, theirs.last.CPU/ours.last.CPU)
	}

	m.ours = median(oursSeconds)
	m.theirs = median(theirsSeconds)
	m.ratio = median(ratio)
	m.cpuRatio = median(cpuRatio)

	for i, s := range []*stepper{ours, theirs} {
		if err := s.finish(); err != nil {
			return err
		}
		m.peaks[i] = s.last.Peak
	}
	return nil
}
