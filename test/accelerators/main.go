//go:build cgo && linux && amd64

// Command accelerators compiles Carillon's programs for GPUs and a TPU v5e with XLA's pinned plugins, without needing
// the hardware. It runs the real code of a training step on a fake device, whose buffers have shapes but no data.
// It fails if the compiler or cuDNN rejects a program, if the predicted memory is too little, or if a program has a loop,
// or a float32 matmul in a bf16 job. It prints the memory use, the bytes moved, and the time according to the roofline model.
//
//	accelerators [-targets l4,a100,h100,b200,rtx4090,rtx5090,v5e] [-set short|tiny|real|machine|flash] [-yardstick DIR] [CASE...]
//
// A case looks like "llama1b lora 1x2048 bf16 flash", or like "attention 1x8192 heads=32/8 width=128" for flash attention
// alone. Nothing runs on a device, so all times are estimates.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"carillon/backend"
	"carillon/internal/parallel"
)

var (
	names     = flag.String("targets", "l4,a100,h100", "the devices")
	set       = flag.String("set", "tiny", "the cases, unless some are given: short, tiny, real, machine or flash")
	out       = flag.String("out", "out/accelerators", "directory for the programs; those that are there are not compiled again")
	yardstick = flag.String("yardstick", "", "measure the programs that yardstick.py has written to this directory, instead of any case")
)

func main() {
	flag.Parse()
	log.SetFlags(0)

	var err error
	if all := strings.Split(*names, ","); len(all) > 1 {
		err = parallel.Each(len(all), runtime.NumCPU(), func(i int) error { return runProcess(all[i]) })
	} else {
		err = runTarget(context.Background(), *names)
	}
	if err != nil {
		log.Fatal(err)
	}
}

// runProcess runs a target in a process of its own, because each plugin needs its own environment.
func runProcess(target string) error {
	args := []string{"-targets", target, "-set", *set, "-out", *out, "-yardstick", *yardstick}
	cmd := exec.Command(os.Args[0], append(args, flag.Args()...)...)
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%s: %w", target, err)
	}
	return nil
}

func runTarget(ctx context.Context, name string) error {
	i := slices.IndexFunc(targets, func(t *target) bool { return t.name == name })
	cases := flag.Args()
	if len(cases) == 0 {
		cases = sets[*set]
	}
	if i < 0 || len(cases) == 0 {
		return fmt.Errorf("target %q, set %q: want l4, a100, h100, b200, rtx4090, rtx5090 or v5e, and one of %v",
			name, *set, slices.Sorted(maps.Keys(sets)))
	}

	t := targets[i]
	if err := t.open(ctx, *out); err != nil {
		return err
	}
	if *yardstick != "" {
		return t.measureYardsticks(*yardstick)
	}

	if t.kind == backend.TPU {
		cases = slices.DeleteFunc(cases, isAttentionCase)
	}

	kernels := backend.Choice{Kind: t.kind, Device: strings.ToUpper(t.name)}.NominalFlashKernels()
	err := t.report("the device test", "accepted", backend.RunTestGraphs(newRun(t).backend, kernels))
	for _, c := range cases {
		if isAttentionCase(c) {
			r, failure := runAttention(t, c)
			err = errors.Join(err, t.report(c, r, failure))
			continue
		}

		words := slices.DeleteFunc(strings.Fields(c), func(word string) bool { return word == "flash" && t.kind == backend.TPU })
		r, failure := runCase(t, words)
		err = errors.Join(err, t.report(strings.Join(words, " "), r, failure))
	}
	return err
}

// report prints the result of a case. It returns err, with the names of the target and the case added.
func (t *target) report(name string, result any, err error) error {
	if err != nil {
		result = "FAILED"
		err = fmt.Errorf("%s, %s: %w", t.name, name, err)
	}
	fmt.Printf("%-7s  %-50s %v\n", t.name, name, result)
	return err
}

func (c cost) String() string {
	return fmt.Sprintf("%8.2f ms, %7.2f GB moved", 1e3*c.seconds, c.bytes/1e9)
}

func (r result) String() string {
	excess := float64(r.predicted - r.peak)
	text := fmt.Sprintf("%v, %2d programs, %2d downloads, %6.3f bytes copied a parameter; memory %6.3f GB, of which weights %6.3f; "+
		"predicted %6.3f GB, %+5.1f %%, without weights %+5.1f %%",
		r.cost, r.programs, r.downloads, r.copiedPerParam, float64(r.peak)/1e9, float64(r.weights)/1e9,
		float64(r.predicted)/1e9, 100*excess/float64(r.peak), 100*excess/float64(r.peak-r.weights))

	if r.estimated > 0 {
		text += fmt.Sprintf("; time from the graphs %+3.0f %%", 100*(r.estimated/r.seconds-1))
	}
	if r.scratch > 0 {
		text += fmt.Sprintf("; cuDNN's scratch %.3f GB", float64(r.scratch)/1e9)
	}
	if r.peerBytes > 0 {
		text += fmt.Sprintf("; %.2f GB from other devices", float64(r.peerBytes)/1e9)
	}
	if r.aliasedCache > 0 {
		text += fmt.Sprintf("; %d bytes of the KV cache aliased", r.aliasedCache)
	}
	return text
}

// measureYardsticks prints the cost of the JAX programs that yardstick.py has written to dir, for comparison with
// Carillon's. It prints one total for each subdirectory.
func (t *target) measureYardsticks(dir string) error {
	files, err := filepath.Glob(filepath.Join(dir, "*", "*.mlir"))
	if err != nil || len(files) == 0 {
		return fmt.Errorf("%s has no programs; want the output of yardstick.py", dir)
	}

	sums := map[string]*cost{}
	for _, file := range files {
		name := filepath.Base(filepath.Dir(file))
		if sums[name] == nil {
			sums[name] = &cost{}
		}
		if err := t.addRuns(sums[name], file); err != nil {
			return err
		}
	}

	for _, name := range slices.Sorted(maps.Keys(sums)) {
		_ = t.report("JAX: "+name, sums[name], nil)
	}
	return nil
}

// addRuns compiles the program in file, and adds its cost to sum once for each execution. The file's name gives the
// number of executions: "16-NAME.mlir" counts 16 times.
func (t *target) addRuns(sum *cost, file string) error {
	var runs int
	if _, err := fmt.Sscanf(filepath.Base(file), "%d-", &runs); err != nil {
		return err
	}

	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	p, err := t.program(text)
	if err != nil {
		return err
	}

	for range runs {
		sum.add(p.cost)
	}
	return nil
}
