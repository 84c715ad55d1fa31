// Command bench takes the measurements in docs/reference/benchmarks.md and writes that page (make bench).
//
// # How
//
// Two programs are compared in turns, in at least 20 pairs of runs, and the result is the
// median of the ratios. So it does not matter if the machine is busy for a while.
// Absolute times depend on the processor, which is named next to them.
//
//   - default jobs beside Trainer (make bench SUITE=jobs): a built carillon, in 5 pairs, because a pair takes up to
//     a minute (jobs.go, test/bench/jobs.py)
//   - gradient and optimizer: the benchmarks of their packages (gotest.go)
//   - the rest of a step: processes that do everything in a step except the gradient (overhead.go)
//   - startup: a built carillon (startup.go)
//   - methods beside PyTorch: a process for each side (methods.go, test/bench/methods.py)
//
// # Failure
//
// If a section cannot be measured here (no XLA, no base model, no Python), the page says
// why. Any other error ends the program, and nothing is written.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"os/signal"
	"regexp"
	"slices"
	"strings"
)

func main() {
	if len(os.Args) > 1 && os.Args[1] == overheadVerb {
		exit(overheadNode(os.Stdin, os.Stdout))
	}
	if len(os.Args) > 1 && os.Args[1] == stepVerb {
		exit(methodStep(os.Args[2:], os.Stdin, os.Stdout))
	}
	out := flag.String("out", "", "`file` to write (default: standard output)")
	quick := flag.Bool("quick", false, "run only a few pairs, to test the program; the results mean nothing")
	only := flag.String("methods", "", "measure only methods beside PyTorch whose model/method, such as gpt2/lora, matches this `regexp`")
	base := flag.String("model", "",
		"measure only LoRA and answers on the causal language model in this `directory`, such as SmolLM2-135M-Instruct")
	var j jobs
	flag.Func("jobs", "measure only default jobs beside Trainer whose name, such as mails-full or chat, matches this `regexp`",
		func(s string) (err error) {
			j.only, err = regexp.Compile(s)
			return err
		})
	flag.StringVar(&j.exe, "carillon", "", "with -jobs: the `file` of the program to measure (default: build it)")
	flag.StringVar(&j.sms, "sms", "", "with -jobs: the `file` of the SMS Spam Collection")
	pairs := flag.Uint("pairs", 0, "the `number` of pairs with -jobs (default 5) or -methods (default 10)")
	repeat := flag.String("repeat", "",
		"only repeat the run of a language model in this `directory` with Trainer, and print its validation loss")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if *repeat != "" {
		exit(repeatWithTrainer(ctx, *repeat))
	}
	if j.only != nil {
		j.pairs = cmp.Or(int(*pairs), 5)
		exit(runSection(*out, func(r *report) error { return j.section(ctx, r) }))
	}
	if *only != "" {
		pattern, err := regexp.Compile(*only)
		if err == nil {
			err = runSection(*out, func(r *report) error {
				return methodsSection(ctx, r, cmp.Or(int(*pairs), methodPairs(*quick)), pattern)
			})
		}
		exit(err)
	}
	if *base != "" {
		exit(runSection(*out, func(r *report) error { return modelSection(ctx, r, *quick, *base) }))
	}
	exit(run(ctx, *out, *quick))
}

func exit(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
	os.Exit(0)
}

// run makes the report, section by section.
func run(ctx context.Context, out string, quick bool) error {
	var r report
	r.head(quick)
	gradient, err := gradientSection(ctx, &r)
	if err != nil {
		return err
	}
	for _, section := range []func(context.Context, *report, bool) error{
		func(ctx context.Context, r *report, quick bool) error {
			return overheadSection(ctx, r, quick, gradient)
		},
		adamSection, startupSection,
		func(ctx context.Context, r *report, quick bool) error {
			return methodsSection(ctx, r, methodPairs(quick), everyMethod)
		},
	} {
		if err := section(ctx, &r, quick); err != nil {
			return err
		}
	}
	return r.write(out)
}

// runSection writes only one section.
func runSection(out string, write func(*report) error) error {
	var r report
	if err := write(&r); err != nil {
		return err
	}
	return r.write(out)
}

// write writes the report to a file, or to standard output. Sections that only the file has, such as
// those of test/bench/encode.py, stay there.
func (r *report) write(out string) error {
	if out == "" {
		_, err := os.Stdout.WriteString(r.String())
		return err
	}
	old, err := os.ReadFile(out)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return os.WriteFile(out, []byte(merge(string(old), r.String())), 0o644)
}

// merge returns a page with the sections of another, which replace those with the same title.
// New ones come last, except that of the default jobs, which comes first.
func merge(page, fresh string) string {
	all := sections(page)
	for _, s := range sections(fresh) {
		if i := slices.IndexFunc(all, func(old string) bool { return title(old) == title(s) }); i >= 0 {
			all[i] = s
		} else if i := slices.IndexFunc(all, func(old string) bool { return strings.HasPrefix(old, "## ") }); i >= 0 &&
			title(s) == "## "+jobsTitle {
			all = slices.Insert(all, i, s)
		} else {
			all = append(all, s)
		}
	}
	return strings.Join(all, "\n\n") + "\n"
}

// sections splits a page before each line that begins with "## ".
func sections(page string) (all []string) {
	for i, s := range strings.Split("\n"+page, "\n## ") {
		if i > 0 {
			s = "## " + s
		}
		if s = strings.TrimSpace(s); s != "" {
			all = append(all, s)
		}
	}
	return all
}

func title(section string) string {
	line, _, _ := strings.Cut(section, "\n")
	return line
}

// report collects the text of docs/reference/benchmarks.md.
type report struct{ strings.Builder }

func (r *report) head(quick bool) {
	r.printf("# Benchmarks\n")
	if quick {
		r.printf("(A quick run: too few pairs to mean anything.)\n")
	}
	r.printf("Measured with `make bench` on %s, on %s. Compare the ratios: they are medians over", today(), machine())
	r.printf("pairs of alternating runs. Absolute times depend on the machine.\n")
}

func (r *report) printf(format string, args ...any) { fmt.Fprintf(r, format+"\n", args...) }

// section starts a section.
func (r *report) section(title string) {
	r.printf("## %s\n", title)
	fmt.Fprintln(os.Stderr, "bench:", title)
}

// table writes rows; the first is the head.
func (r *report) table(rows ...[]string) {
	for i, row := range rows {
		r.printf("| %s |", strings.Join(row, " | "))
		if i == 0 {
			r.printf("|%s", strings.Repeat(" --- |", len(row)))
		}
	}
	r.printf("")
}
