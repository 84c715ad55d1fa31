package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"carillon"
)

// startupSection measures the time from the start of carillon train to the end of the
// first step.
func startupSection(ctx context.Context, r *report, quick bool) error {
	r.section("Startup time")
	if _, err := os.Stat(filepath.Join("demo", "base", "model.safetensors")); errors.Is(err, fs.ErrNotExist) {
		r.printf("Not measured: demo/base has no model.safetensors.\n")
		return nil
	}

	dir, err := os.MkdirTemp("", "bench")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)

	exe, err := buildCarillon(ctx, dir)
	if err != nil {
		return err
	}

	runs := 5
	if quick {
		runs = 1
	}

	var first, compile, rest []float64
	for i := range runs {
		f, c, err := startup(ctx, exe, filepath.Join(dir, fmt.Sprint(i)))
		if err != nil {
			return err
		}
		first = append(first, f)
		compile = append(compile, c)
		rest = append(rest, f-c)
	}

	r.printf("`carillon train recipes/demo.yaml --nodes 2`, medians of %d runs.\n", runs)
	r.table([]string{"seconds to the end of the first step", "compilation", "everything else"},
		[]string{fmt.Sprintf("%.1f", median(first)), fmt.Sprintf("%.1f", median(compile)), fmt.Sprintf("%.1f", median(rest))})
	return nil
}

// buildCarillon builds the program into dir.
func buildCarillon(ctx context.Context, dir string) (exe string, err error) {
	exe = filepath.Join(dir, "carillon")
	if out, err := exec.CommandContext(ctx, "go", "build", "-o", exe, "./cmd/carillon").CombinedOutput(); err != nil {
		return "", fmt.Errorf("build carillon: %w\n%s", err, out)
	}
	return exe, nil
}

// startup returns the seconds to the end of the first step, and the compilation time of
// the slower node.
func startup(ctx context.Context, exe, out string) (first, compile float64, err error) {
	cmd := exec.CommandContext(ctx, exe, "train", "recipes/demo.yaml", "--nodes", "2", "--set", "max_steps=2", "--set", "warmup_steps=0",
		"--out", out, "--json")
	text, err := cmd.Output()
	if err != nil {
		if exit, ok := errors.AsType[*exec.ExitError](err); ok {
			text = exit.Stderr
		}
		return 0, 0, fmt.Errorf("%v: %w\n%s", cmd.Args, err, text)
	}

	var res carillon.Run
	if err := json.Unmarshal(text, &res); err != nil {
		return 0, 0, fmt.Errorf("%v: %w", cmd.Args, err)
	}

	for _, node := range []string{"n1", "n2"} {
		took, err := secondsBetween(filepath.Join(out, "logs", node+".log"), "msg=compiling", "msg=compiled")
		if err != nil {
			return 0, 0, err
		}
		compile = max(compile, took)
	}
	return res.FirstStep, compile, nil
}

// secondsBetween returns the seconds between the first log lines that contain a and b.
func secondsBetween(path, a, b string) (float64, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return 0, err
	}

	var at [2]time.Time
	for line := range strings.Lines(string(text)) {
		stamp, rest, _ := strings.Cut(strings.TrimPrefix(line, "time="), " ")
		for i, text := range []string{a, b} {
			if strings.Contains(rest, text+" ") && at[i].IsZero() {
				if at[i], err = time.Parse(time.RFC3339Nano, stamp); err != nil {
					return 0, fmt.Errorf("%s: %w", path, err)
				}
			}
		}
	}

	if at[0].IsZero() || at[1].IsZero() {
		return 0, fmt.Errorf("%s: no lines with %s and %s", path, a, b)
	}
	return at[1].Sub(at[0]).Seconds(), nil
}
