package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"carillon"
)

// waits holds the durations of repeated runs of a command, in seconds. first has Carillon's with an empty
// compilation cache, later has Carillon's with a filled cache, and theirs has Python's.
type waits struct{ first, later, theirs []float64 }

func (w waits) row(what string) []string {
	first := median(w.first)
	later := median(w.later)
	theirs := median(w.theirs)

	return []string{
		what,
		fmt.Sprintf("%.1f", first),
		fmt.Sprintf("%.1f", later),
		fmt.Sprintf("%.1f", theirs),
		fmt.Sprintf("%.2f", first/theirs),
		fmt.Sprintf("%.2f", later/theirs),
	}
}

// modelSection measures steps of LoRA on the model in a directory, and how long a person waits for
// the first step and for an answer.
func modelSection(ctx context.Context, r *report, quick bool, base string) error {
	r.section("A real model vs. transformers and PEFT")
	if os.Getenv(pythonEnv) == "" {
		return fmt.Errorf("%s does not name a Python with torch and peft", pythonEnv)
	}

	dir, err := os.MkdirTemp("", "bench")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)

	turns := 10
	runs := 3
	if quick {
		turns = 1
		runs = 1
	}
	r.printf("%s with LoRA of rank 8 on queries and values. A step is a forward and a backward pass for each lane.", filepath.Base(base))
	r.printf("Medians over %d pairs of alternating steps, and over %d runs of each command. "+
		"`%s=PYTHON go run ./test/bench -model DIR`\n", turns, runs, pythonEnv)

	rows := [][]string{{"training step", "carillon, s", "PEFT, s", "times as fast", "by CPU time"}}
	for _, lanes := range []int{1, 8} {
		s := llama
		s.lanes = lanes
		m, err := measurePair(ctx, s, "lora", base, turns)
		if err != nil {
			return err
		}
		rows = append(rows, []string{
			fmt.Sprintf("%d x %d tokens in lanes of %d", s.rows, s.length, s.rows/lanes),
			fmt.Sprintf("%.2f", m.ours),
			fmt.Sprintf("%.2f", m.theirs),
			fmt.Sprintf("%.2f", m.ratio),
			fmt.Sprintf("%.2f", m.cpuRatio),
		})
	}
	r.table(rows...)

	c := commands{dir: dir, base: base}
	if c.exe, err = buildCarillon(ctx, dir); err != nil {
		return err
	}

	answer, err := c.measure(runs,
		func(cache string) (float64, error) { return c.answer(ctx, cache) },
		func() (float64, error) { return answerInPython(ctx, base) })
	if err != nil {
		return err
	}

	step, err := c.measure(runs,
		func(cache string) (float64, error) { return c.step(ctx, cache) },
		func() (float64, error) { return firstStepInPython(ctx, base) })
	if err != nil {
		return err
	}

	r.table([]string{"time until", "cold, s", "warm, s", "Python, s", "fraction of Python's time, cold", "warm"},
		answer.row("the end of an answer of 24 tokens (`carillon predict`)"), step.row("the end of the first step (`carillon train`)"))
	return nil
}

// commands times the commands that a user runs with a base model.
type commands struct{ dir, base, exe string }

// measure times a command repeatedly. Each round runs Carillon with an empty cache, Carillon again, and then Python.
func (c commands) measure(runs int, ours func(cache string) (float64, error), theirs func() (float64, error)) (w waits, err error) {
	for range runs {
		cache, err := emptyCache(c.dir)
		if err != nil {
			return w, err
		}

		first, err1 := ours(cache)
		later, err2 := ours(cache)
		inPython, err3 := theirs()
		if err := errors.Join(err1, err2, err3); err != nil {
			return w, err
		}

		w.first = append(w.first, first)
		w.later = append(w.later, later)
		w.theirs = append(w.theirs, inPython)
	}
	return w, nil
}

const (
	prompt = "The capital of France is"
	tokens = "24"
)

func (c commands) answer(ctx context.Context, cache string) (float64, error) {
	cmd := exec.CommandContext(ctx, c.exe, "predict", c.base, "--chat=false", "--max-new-tokens", tokens, prompt)
	cmd.Env = append(cmd.Environ(), cache)
	return timeOf(cmd)
}

func answerInPython(ctx context.Context, base string) (float64, error) {
	return timeOf(exec.CommandContext(ctx, os.Getenv(pythonEnv), "test/bench/methods.py", "generate", base, prompt, tokens))
}

// recipe is the recipe for timing the first step. Its batch of 8 x 128 tokens matches what firstStepInPython runs.
const recipe = `base_model: %s
datasets: [{path: recipes/data/comments.jsonl, type: prompt_completion}]
length_buckets: [128]
excess_length_strategy: drop
method: lora
lora: {r: 8, target_modules: [q_proj, v_proj]}
lanes: 1
micro_batch_size: 8
max_steps: 2
eval_examples: 1
`

// step returns the seconds to the end of the first step.
func (c commands) step(ctx context.Context, cache string) (float64, error) {
	file := filepath.Join(c.dir, "recipe.yaml")
	out := filepath.Join(c.dir, "out")
	if err := errors.Join(os.WriteFile(file, fmt.Appendf(nil, recipe, c.base), 0o644), os.RemoveAll(out)); err != nil {
		return 0, err
	}

	cmd := exec.CommandContext(ctx, c.exe, "train", file, "--out", out, "--json")
	cmd.Env = append(cmd.Environ(), cache)
	text, err := cmd.Output()
	if err != nil {
		return 0, fmt.Errorf("%v: %w", cmd.Args, err)
	}

	var res carillon.Run
	if err := json.Unmarshal(text, &res); err != nil {
		return 0, err
	}
	return res.FirstStep, nil
}

// firstStepInPython returns the seconds from the start of Python to the end of a step with PEFT.
func firstStepInPython(ctx context.Context, base string) (float64, error) {
	start := time.Now()
	theirs, err := startPython(ctx, llama, "lora", base)
	if err != nil {
		return 0, err
	}
	return time.Since(start).Seconds(), theirs.end()
}

// emptyCache creates a cache directory in dir that has XLA's plugin and the models, but no compiled programs. It
// returns the NAME=VALUE setting that makes a command use this cache.
func emptyCache(dir string) (env string, err error) {
	userCache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}

	dir, err = os.MkdirTemp(dir, "cache")
	if err != nil {
		return "", err
	}
	if err := os.MkdirAll(filepath.Join(dir, "carillon"), 0o755); err != nil {
		return "", err
	}

	link := func(name string) error { return os.Symlink(filepath.Join(userCache, name), filepath.Join(dir, name)) }
	return "XDG_CACHE_HOME=" + dir, errors.Join(link("carillon/xla"), link("huggingface"))
}

func timeOf(cmd *exec.Cmd) (float64, error) {
	start := time.Now()
	if out, err := cmd.CombinedOutput(); err != nil {
		return 0, fmt.Errorf("%v: %w\n%s", cmd.Args, err, out)
	}
	return time.Since(start).Seconds(), nil
}
