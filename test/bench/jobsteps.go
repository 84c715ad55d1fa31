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
	"carillon/job/tasks"
)

// training is a job whose step time is compared between Carillon and Python scripts.
type training struct {
	name, title string
	args        []string // arguments of carillon train
	window      uint64   // number of steps in one measurement
	avx2        bool     // whether both sides are limited to AVX2

	// script, if set, replaces jobsScript as the usual trainer.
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

// contest has the sides that train one job. Each is started once, and then they take turns.
type contest struct {
	job     *trainerJob    // the settings and batches that Carillon has chosen
	ours    []*pausableRun // Carillon with its defaults, and in float32 if those have int16
	theirs  []*pausableRun // the usual trainer, and the plain loop if it has the task
	scratch string
}

func (c *contest) sides() []*pausableRun { return slices.Concat(c.ours, c.theirs) }

func (c *contest) end() {
	for _, side := range c.sides() {
		side.end()
	}
}

// steps measures the steps of a job.
func (j *jobs) steps(ctx context.Context, t training) ([][]string, error) {
	if err := j.canMeasure(t); err != nil {
		return nil, err
	}

	c := &contest{scratch: j.dir}
	defer c.end()
	if err := j.warmUp(ctx, t, c); err != nil {
		return nil, err
	}

	starts, err := windows(c.job.Spec, uint64(len(c.job.Steps)), t.window, j.pairs)
	if err != nil {
		return nil, err
	}

	var sides []func(int) (usage, error)
	for _, side := range c.sides() {
		sides = append(sides, func(i int) (usage, error) { return side.measure(ctx, starts[i], t.window) })
	}
	usages, err := inRounds(j.pairs, sides...)
	if err != nil {
		return nil, err
	}

	base, _, _ := strings.Cut(c.job.Spec.BaseModel, "@")
	ratios, err := flopRatios(ctx, c.ours[0].dir, base)
	for _, side := range c.ours {
		err = errors.Join(err, side.checkUndisturbed())
	}
	return [][]string{append(t.line(usages[:len(c.ours)], usages[len(c.ours):]), ratios...)}, err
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

// warmUp starts the sides one after the other, and pauses each after its first steps.
func (j *jobs) warmUp(ctx context.Context, t training, c *contest) (err error) {
	startOurs := func(flags ...string) error {
		side := &pausableRun{dir: filepath.Join(c.scratch, fmt.Sprint("ours", len(c.ours)))}
		c.ours = append(c.ours, side)
		return side.warmUp(ctx, j.train(ctx, t.args, append(flags, "--out", side.dir)...), t.env())
	}

	if err := startOurs(); err != nil {
		return err
	}
	if c.job, err = trainerJobOf(c.ours[0].dir); err != nil {
		return err
	}
	if c.job.Spec.Int16 {
		if err := startOurs("--set", "int16=false"); err != nil {
			return err
		}
	}

	text, err := json.Marshal(c.job)
	if err != nil {
		return err
	}

	for i, script := range t.peers(c.job.Spec.TaskType) {
		side := &pausableRun{dir: filepath.Join(c.scratch, fmt.Sprint("theirs", i))}
		c.theirs = append(c.theirs, side)

		command := pythonCommand(ctx, append(script, side.dir)...)
		command.Stdin = bytes.NewReader(text)
		if err := side.warmUp(ctx, command, t.env()); err != nil {
			return err
		}
	}
	return nil
}

// peers returns the scripts of the Python sides, with their first arguments.
func (t training) peers(task tasks.Task) [][]string {
	usual := []string{jobsScript, "steps"}
	if t.script != "" {
		usual = []string{t.script}
	}

	// sentencesScript is a plain loop already, and GRPO has none.
	if t.script == sentencesScript || task == tasks.GRPO {
		return [][]string{usual}
	}
	return [][]string{usual, {loopScript}}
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

// line compares each of Carillon's sides with the faster peer.
func (t training) line(ours, theirs [][]usage) []string {
	peer, name := theirs[0], "trainer"
	if loop := theirs[len(theirs)-1]; t.script == sentencesScript || median(pairsOf(loop, peer).values(pair.share)) < 1 {
		peer, name = loop, "loop"
	}

	all := pairsOf(ours[0], peer)
	return []string{
		t.title,
		all.cell("%.3f", func(p pair) float64 { return p.ours.wall }),
		all.cell("%.3f", func(p pair) float64 { return p.theirs.wall }),
		name,
		all.ratio(pair.share),
		pairsOf(ours[len(ours)-1], peer).ratio(pair.share),
		all.cell("%.2f", func(p pair) float64 { return p.ours.cpu / p.ours.wall }),
		all.cell("%.2f", func(p pair) float64 { return p.theirs.cpu / p.theirs.wall }),
	}
}
