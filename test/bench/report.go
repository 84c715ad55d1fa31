package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"time"
)

// report collects the Markdown that the program prints.
type report struct{ strings.Builder }

// head writes the title, and says which code was measured, when and where.
func (r *report) head(ctx context.Context, quick bool) {
	r.printf("# Benchmarks\n")
	if quick {
		r.printf("(A quick run: too few pairs to mean anything.)\n")
	}

	r.printf("Measured at commit %s on %s, on %s.", commit(ctx), time.Now().Format(time.DateOnly), machine())
	r.printf("Compare the ratios: they are medians over pairs of alternating runs. Absolute times depend on the machine.\n")
}

func (r *report) printf(format string, args ...any) { fmt.Fprintf(r, format+"\n", args...) }

// section starts a section, and announces it on standard error.
func (r *report) section(title string) {
	r.printf("## %s\n", title)
	fmt.Fprintln(os.Stderr, "bench:", title)
}

// table writes a table whose first row is the header.
func (r *report) table(rows ...[]string) {
	for i, row := range rows {
		r.printf("| %s |", strings.Join(row, " | "))
		if i == 0 {
			r.printf("|%s", strings.Repeat(" --- |", len(row)))
		}
	}
	r.printf("")
}

// commit returns the short hash of the checked-out commit, followed by "-dirty" if tracked files have changed.
func commit(ctx context.Context) string {
	out, err := exec.CommandContext(ctx, "git", "describe", "--always", "--dirty", "--exclude=*").Output()
	if err != nil {
		return "unknown"
	}
	return strings.TrimSpace(string(out))
}

// machine describes the processor and the system.
func machine() string {
	name := runtime.GOARCH
	if text, err := os.ReadFile("/proc/cpuinfo"); err == nil {
		for line := range strings.Lines(string(text)) {
			if key, value, ok := strings.Cut(line, ":"); ok && strings.TrimSpace(key) == "model name" {
				name = strings.TrimSpace(value)
				break
			}
		}
	}
	return fmt.Sprintf("%s, %d cores, %s, %s", name, runtime.NumCPU(), runtime.GOOS, runtime.Version())
}

// median returns the median of at least one value.
func median(v []float64) float64 {
	v = slices.Sorted(slices.Values(v))
	return v[len(v)/2]
}
