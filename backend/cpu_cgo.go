//go:build cgo && linux && (amd64 || arm64)

package backend

import (
	"context"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"

	"github.com/dustin/go-humanize/english"
	"github.com/gomlx/go-xla/pjrt"

	"carillon/backend/kernels"
	"carillon/backend/xlaplugin"
)

// cpuFlags are for XLA's CPU plugin.
var cpuFlags = []xlaFlag{
	{
		name:   "xla_cpu_use_xnnpack",
		value:  "false",
		reason: "XNNPACK caches the right-hand matrix of a product by its address, and uses it even after new weights were written there",
	},
	{
		name:   "xla_cpu_enable_concurrency_optimized_scheduler",
		value:  "false",
		reason: "lanes keep the cores busy; a program that stays on its thread needs less memory and time",
	},
	{
		name:   "xla_allow_excess_precision",
		value:  "false",
		reason: "the fake GPU must round to bfloat16 where a device does",
	},
}

// sameCodeFlags holds, by GOARCH, the flags that make XLA's own loops give the same bits on every processor.
// Without them, LLVM fuses multiplications and additions as it likes. Matmuls and sums are handled in ordered_cgo.go.
var sameCodeFlags = map[string][]xlaFlag{
	"amd64": {
		{name: "xla_cpu_max_isa", value: "AVX", reason: "all processors run the same code, which has no fused multiply-adds"},
		{name: "xla_backend_extra_options", value: sameMath, reason: "see sameMath"},
	},
	"arm64": {
		{name: "xla_cpu_max_isa", value: "NEON", reason: "with SVE, LLVM fuses in a pass that cannot be disabled"},
		{
			name:   "xla_backend_extra_options",
			value:  sameMath + ",-aarch64-enable-mcr=false",
			reason: "with NEON, LLVM fuses in its machine combiner",
		},
	},
}

// sameMath holds two compiler options. The first forbids rsqrtps, an approximation that Intel and AMD compute
// differently. The second keeps LLVM from vectorizing the remainder of a loop with a width of two: XLA has no exp or
// log of that width, and would call those functions in the C library, which differs between machines.
const sameMath = "xla_cpu_disable_platform_dependent_math,-enable-epilogue-vectorization=false"

// serialLoops keeps XLA from parallelizing its loops. It is set if at least as many batches run at once as there are
// threads, so that no thread is idle.
var serialLoops = xlaFlag{
	name:   "xla_disable_hlo_passes",
	value:  "cpu-parallel-task-assigner",
	reason: "splitting a loop across threads would only disturb their batches",
}

// Computing tells the matmul kernels that one more thread is running a batch, until done is called. They use this
// count to spread a matmul over idle threads only.
func Computing() (done func()) {
	kernels.AddBatches(1)
	return func() { kernels.AddBatches(-1) }
}

// openCPU opens XLA's CPU plugin, which it installs first if needed.
func openCPU(ctx context.Context, o Options) (*Backend, error) {
	bundle, err := xlaplugin.CPU(runtime.GOOS, runtime.GOARCH)
	if err != nil {
		return nil, err
	}
	path, err := o.install(ctx, bundle)
	if err != nil {
		return nil, err
	}
	isa, err := kernels.Best()
	if err != nil {
		return nil, err
	}

	openMu.Lock()
	defer openMu.Unlock()

	flags := slices.Concat(cpuFlags, sameCodeFlags[runtime.GOARCH])
	if o.Batches >= o.Threads {
		flags = append(flags, serialLoops)
	}
	environment := withFlags(settings(o.Threads, os.Environ()), flags)
	if err := setEnvironment(environment, o.Log); err != nil {
		return nil, err
	}

	c := client{
		cache:       o.programCache(path, environment, processor()),
		onCPU:       true,
		asyncOffset: bundle.AsyncOffset(),
	}

	// Ask for no more CPU devices than needed, because XLA's thread pool has a thread for each device.
	be, err := c.open(path, "", pjrt.NamedValuesMap{"cpu_device_count": int64(o.fakeGPUs)})
	if err != nil {
		return nil, err
	}

	b := &Backend{compute: be, choice: Choice{Kind: CPU, Name: CPU, Threads: o.Threads}}
	instructions := "no AVX2: its bits differ from those of other processors"
	if isa != nil {
		isa.Use()
		b.compute = ordered{Backend: be}
		b.addsInOrder = true
		instructions = isa.Name
	}
	b.choice.Why = fmt.Sprintf("cpu: XLA with %s and %s, plugin %s", english.Plural(o.Threads, "thread", ""), instructions, path)
	return b, nil
}

// processor describes this machine's processor. The description is part of the cache key of compiled programs,
// because a program that was compiled for one processor may use instructions that another lacks.
func processor() string {
	text, _ := os.ReadFile("/proc/cpuinfo")
	first, _, _ := strings.Cut(string(text), "\n\n")

	var lines []string
	for line := range strings.Lines(first) {
		switch name, _, _ := strings.Cut(line, "\t"); name {
		case "vendor_id", "cpu family", "model", "model name", "stepping", "flags", "Features", "CPU implementer", "CPU variant",
			"CPU part":
			lines = append(lines, line)
		}
	}
	return strings.Join(lines, "")
}
