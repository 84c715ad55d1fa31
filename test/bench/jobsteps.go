package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"carillon/job"
)

// training is a job whose step time is compared between two sides: Carillon, and a Python script.
type training struct {
	name, title string
	args        []string // arguments of carillon train
	window      uint64   // number of steps in one measurement
	avx2        bool     // whether both sides are limited to AVX2

	// script, if set, replaces jobsScript as the Python side.
	script string
}

// warmUpSteps is the number of initial steps that are not measured, because they allocate memory and fill caches.
const warmUpSteps = 2

// maxISAEnv is the environment variable that limits Carillon's instruction set.
const maxISAEnv = "CARILLON_MAX_ISA"

// env returns the environment variables of both sides.
func (t training) env() []string {
	if !t.avx2 {
		return nil
	}
	return []string{
		maxISAEnv + "=avx2", "GODEBUG=cpu.avx512f=off",
		"ATEN_CPU_CAPABILITY=avx2", "ONEDNN_MAX_CPU_ISA=AVX2", "MKL_ENABLE_INSTRUCTIONS=AVX2",
	}
}

// steps measures the steps of a job. It starts each side once, and lets the two take turns.
func (j *jobs) steps(ctx context.Context, t training) ([][]string, error) {
	if err := j.canMeasure(t); err != nil {
		return nil, err
	}

	ours := &pausableRun{dir: filepath.Join(j.dir, "ours")}
	theirs := &pausableRun{dir: filepath.Join(j.dir, "theirs")}
	defer ours.end()
	defer theirs.end()

	same, err := j.warmUp(ctx, t, ours, theirs)
	if err != nil {
		return nil, err
	}
	starts, err := windows(same.Spec, uint64(len(same.Steps)), t.window, j.pairs)
	if err != nil {
		return nil, err
	}

	all, err := inTurns(j.pairs,
		func(i int) (usage, error) { return ours.measure(ctx, starts[i], t.window) },
		func(i int) (usage, error) { return theirs.measure(ctx, starts[i], t.window) })
	if err != nil {
		return nil, err
	}

	base, _, _ := strings.Cut(same.Spec.BaseModel, "@")
	ratios, err := flopRatios(ctx, ours.dir, base)
	return [][]string{append(t.line(all), ratios...)}, errors.Join(err, ours.checkUndisturbed())
}

func (j *jobs) canMeasure(t training) error {
	if slices.Contains(t.args, "") {
		return notMeasured("no file with the data was named")
	}

	if !t.avx2 {
		return nil
	}

	// The carillon binary may come from another version. If it ignored maxISAEnv, only Python would be limited to
	// AVX2, which is unfair. So check that the binary contains the variable's name.
	program, err := os.ReadFile(j.exe)
	if err != nil {
		return err
	}
	if !bytes.Contains(program, []byte(maxISAEnv)) {
		return notMeasured("this carillon does not know " + maxISAEnv)
	}
	return nil
}

// warmUp starts both sides, and pauses them after their first steps. Python must train with the settings and
// batches that Carillon chooses, so it waits for them on its standard input. warmUp sends them once Carillon has
// warmed up, and also returns them.
func (j *jobs) warmUp(ctx context.Context, t training, ours, theirs *pausableRun) (*trainerJob, error) {
	script := trainerCommand(ctx, "steps", theirs.dir)
	if t.script != "" {
		script = exec.CommandContext(ctx, os.Getenv(pythonEnv), t.script, theirs.dir)
	}
	input, err := script.StdinPipe()
	if err != nil {
		return nil, err
	}

	command := j.train(ctx, t.args, "--out", ours.dir)
	if err := errors.Join(ours.start(command, t.env()), theirs.start(script, t.env())); err != nil {
		return nil, err
	}
	if err := ours.warmUp(ctx); err != nil {
		return nil, err
	}

	same, err := trainerJobOf(ours.dir)
	if err != nil {
		return nil, err
	}
	return same, errors.Join(json.NewEncoder(input).Encode(same), input.Close(), theirs.warmUp(ctx))
}

// train returns the command carillon train.
func (j *jobs) train(ctx context.Context, args []string, more ...string) *exec.Cmd {
	return exec.CommandContext(ctx, j.exe, slices.Concat([]string{"train"}, args, more)...)
}

// windows chooses n ranges of steps to time, in a job of total steps, and returns the step before each range. A range
// has size steps. It avoids the steps that also evaluate or save a checkpoint, including the job's last step.
func windows(spec job.Spec, total, size uint64, n int) (starts []uint64, err error) {
	due := func(step uint64, every int) bool { return every > 0 && step%uint64(every) == 0 }

	start := uint64(warmUpSteps)
	for step := start + 1; step < total && len(starts) < n; step++ {
		if due(step, spec.EvalSteps) || due(step, spec.SaveSteps) {
			start = step
		} else if step == start+size {
			starts = append(starts, start)
			start = step
		}
	}

	if len(starts) < n {
		return nil, fmt.Errorf("the job's %d steps are enough for %d pairs, not for %d", total, len(starts), n)
	}
	return starts, nil
}

func (t training) line(all pairs) []string {
	return []string{
		t.title,
		all.cell("%.3f", func(p pair) float64 { return p.ours.wall }),
		all.cell("%.3f", func(p pair) float64 { return p.theirs.wall }),
		all.ratio(pair.share),
		all.cell("%.2f", func(p pair) float64 { return p.ours.cpu / p.ours.wall }),
		all.cell("%.2f", func(p pair) float64 { return p.theirs.cpu / p.theirs.wall }),
	}
}
