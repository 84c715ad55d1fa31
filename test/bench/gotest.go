package main

import (
	"bytes"
	"context"
	"fmt"
	"os/exec"
	"strconv"
	"strings"
)

// benchmark is a result line of go test -bench. Its name lacks the prefix Benchmark and the suffix -N, and its
// values are keyed by their unit.
type benchmark struct {
	name   string
	values map[string]float64
}

// goBench runs benchmarks of a package of this module. If they need XLA and cannot run, skipped gives the reason.
func goBench(ctx context.Context, pkg, pattern, benchtime string) (lines []benchmark, skipped string, err error) {
	cmd := exec.CommandContext(ctx, "go", "test", "-run=^$", "-v", "-timeout=1h", "-bench="+pattern, "-benchtime="+benchtime, pkg)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, "", fmt.Errorf("%v: %w\n%s%s", cmd.Args, err, out, stderr.Bytes())
	}

	for line := range strings.Lines(string(out)) {
		if b, ok := parseBenchmark(line); ok {
			lines = append(lines, b)
		} else if strings.Contains(line, "needs XLA") {
			skipped = strings.TrimSpace(line)
		}
	}

	if len(lines) == 0 && skipped == "" {
		return nil, "", fmt.Errorf("%v: no benchmark ran", cmd.Args)
	}
	return lines, skipped, nil
}

// parseBenchmark reads "BenchmarkX/y-2  20  12.5 ms/step  0.9 of-bare".
func parseBenchmark(line string) (benchmark, bool) {
	f := strings.Fields(line)
	if len(f) < 4 || len(f)%2 != 0 || !strings.HasPrefix(f[0], "Benchmark") {
		return benchmark{}, false
	}

	b := benchmark{name: strings.TrimPrefix(f[0], "Benchmark"), values: map[string]float64{}}
	if i := strings.LastIndexByte(b.name, '-'); i > 0 {
		if _, err := strconv.Atoi(b.name[i+1:]); err == nil {
			b.name = b.name[:i]
		}
	}

	for i := 2; i < len(f); i += 2 {
		v, err := strconv.ParseFloat(f[i], 64)
		if err != nil {
			return benchmark{}, false
		}
		b.values[f[i+1]] = v
	}
	return b, true
}

// gradientSection compares Carillon's gradient computation with that of a bare GoMLX program. It returns the
// time of LoRA's gradient in milliseconds.
func gradientSection(ctx context.Context, r *report) (lora float64, err error) {
	r.section("Gradient computation vs. a bare GoMLX program")

	lines, skipped, err := goBench(ctx, "./model", "GradientAgainstBare", "1x")
	if err != nil {
		return 0, err
	}
	if skipped != "" {
		r.printf("Not measured: %s\n", skipped)
		return 0, nil
	}

	r.printf("GPT-2 with 4 layers of width 256, 4 heads and a vocabulary of 1,000, on 8 x 128 tokens with XLA on the CPU. A step uploads")
	r.printf("the trainable parameters, runs, and fetches the gradients. 20 pairs.")
	r.printf("`go test -run '^$' -bench GradientAgainstBare -benchtime 1x ./model`\n")

	rows := [][]string{{"method", "carillon, ms", "bare, ms", "ratio"}}
	for _, b := range lines {
		_, method, _ := strings.Cut(b.name, "/")
		if method == "lora" {
			lora = b.values["ms/step"]
		}
		rows = append(rows, []string{
			method,
			fmt.Sprintf("%.1f", b.values["ms/step"]),
			fmt.Sprintf("%.1f", b.values["ms/bare"]),
			fmt.Sprintf("%.2f", b.values["of-bare"]),
		})
	}
	r.table(rows...)
	return lora, nil
}

// adamSection compares the optimizer with a plain loop on one core.
func adamSection(ctx context.Context, r *report, quick bool) error {
	r.section("AdamW vs. a plain loop on one core")

	benchtime := "40x"
	if quick {
		benchtime = "3x"
	}

	lines, _, err := goBench(ctx, "./train/optim", "AdamWAgainstPlain", benchtime)
	if err != nil {
		return err
	}

	r.printf("Both give the same bits. `go test -run '^$' -bench AdamWAgainstPlain -benchtime 40x ./train/optim`\n")
	rows := [][]string{{"parameters", "times as fast"}}
	for _, b := range lines {
		_, n, _ := strings.Cut(b.name, "/")
		rows = append(rows, []string{n, fmt.Sprintf("%.2f", b.values["x-plain"])})
	}
	r.table(rows...)
	return nil
}
