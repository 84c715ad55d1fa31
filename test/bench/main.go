// Command bench measures Carillon's speed, and prints the results as Markdown. Run it with make bench, and copy
// the figures that matter to docs/results.md.
//
// Two programs are compared in pairs of alternating runs, and the result is the median of the ratios. It therefore
// matters little if the machine is busy for a while. These are the measurements:
//
//   - default jobs compared with Hugging Face's Trainer, with -jobs (jobs.go, jobs.py)
//   - the gradient and the optimizer, through the benchmarks of their packages (gotest.go)
//   - everything in a step except the gradient (overhead.go)
//   - the startup time (startup.go)
//   - each fine-tuning method compared with PyTorch (methods.go, methods.py)
//   - a real model compared with transformers and PEFT, with -model (realmodel.go)
//
// If a section of the default run lacks XLA, a base model or Python, the report says so. Any other error ends the
// program, and no report is printed.
package main

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"regexp"
)

func main() {
	if len(os.Args) > 1 && os.Args[1] == overheadVerb {
		exit(overheadNode(os.Stdin, os.Stdout))
	}
	if len(os.Args) > 1 && os.Args[1] == stepVerb {
		exit(methodStep(os.Args[2:], os.Stdin, os.Stdout))
	}

	quick := flag.Bool("quick", false, "run only a few pairs, to test the program; the results mean nothing")
	var methods *regexp.Regexp
	flag.Func("methods", "measure only methods beside PyTorch whose model/method, such as gpt2/lora, matches this `regexp`",
		regexpFlag(&methods))
	base := flag.String("model", "",
		"measure only LoRA and answers on the causal language model in this `directory`, such as SmolLM2-135M-Instruct")

	var j jobs
	flag.Func("jobs", "measure only default jobs beside Trainer whose name, such as mails-full or chat, matches this `regexp`",
		regexpFlag(&j.only))
	flag.StringVar(&j.exe, "carillon", "", "with -jobs: the `file` of the program to measure (default: build it)")
	flag.StringVar(&j.sms, "sms", "", "with -jobs: the `file` of the SMS Spam Collection")
	flag.StringVar(&j.data, "inputs", "", "with -jobs: the `directory` that inputs.py has written")
	pairs := flag.Uint("pairs", 0, "the `number` of pairs with -jobs (default 5) or -methods (default 10)")
	repeat := flag.String("repeat", "",
		"only repeat the run of a language model in this `directory` with Trainer, and print its validation loss")
	printed := flag.String("print-job", "", "only print the run in this `directory` as a job for jobs.py or ddp.py")
	flag.Parse()

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if *repeat != "" {
		exit(repeatWithTrainer(ctx, *repeat))
	}

	if *printed != "" {
		exit(writeTrainerJob(os.Stdout, *printed))
	}

	var r report
	r.head(ctx, *quick)

	var err error
	switch {
	case j.only != nil:
		j.pairs = cmp.Or(int(*pairs), 5)
		err = j.section(ctx, &r)
	case methods != nil:
		err = methodsSection(ctx, &r, cmp.Or(int(*pairs), methodPairs(*quick)), methods)
	case *base != "":
		err = modelSection(ctx, &r, *quick, *base)
	default:
		err = defaultSections(ctx, &r, *quick)
	}
	if err != nil {
		exit(err)
	}

	_, err = os.Stdout.WriteString(r.String())
	exit(err)
}

// regexpFlag returns a function for flag.Func that compiles the flag's value into *pattern.
func regexpFlag(pattern **regexp.Regexp) func(string) error {
	return func(text string) (err error) {
		*pattern, err = regexp.Compile(text)
		return err
	}
}

func exit(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
	os.Exit(0)
}

// defaultSections takes the measurements of a run without flags.
func defaultSections(ctx context.Context, r *report, quick bool) error {
	gradient, err := gradientSection(ctx, r)
	if err != nil {
		return err
	}
	if err := overheadSection(ctx, r, quick, gradient); err != nil {
		return err
	}

	if err := adamSection(ctx, r, quick); err != nil {
		return err
	}
	if err := startupSection(ctx, r, quick); err != nil {
		return err
	}
	return methodsSection(ctx, r, methodPairs(quick), everyMethod)
}
