// Package backend opens the engine that runs the model's graphs: XLA on an NVIDIA GPU or
// a TPU if the machine has one, else XLA on the CPU, else GoMLX's pure Go backend.
//
// # Plugins
//
// XLA comes as one shared library for each kind of device, called a plugin, which go-xla
// opens through cgo. A build without cgo has only the Go backend, which needs nothing and
// is about 20 times slower. Install downloads the CPU's plugin once, from the wheel that
// its packagers publish, checks its SHA-256 and stores it in the user's cache. For a GPU
// or TPU, Open uses the plugin file that the user named, else an installed one, else one
// in go-xla's search path. If the user named a device that has no plugin yet, Open
// downloads it, with NVIDIA's libraries.
//
// # Reproducibility
//
// The bits that XLA computes depend on its flags and on GoMLX's switches. Open therefore
// sets all of them in the process's environment before it opens the plugin, and logs what it
// overrides. On the CPU, package kernels computes the matmuls and sums, and XLA's other loops compile to the
// same code on all processors. So x86-64 with AVX2 and FMA gives the same bits as arm64, with any number of
// threads. Other machines may differ: compare their fingerprints, which hash the model's output on a test batch.
//
// A device is tested first: a separate process (Options.Prober) opens the plugin, runs one
// graph three times under the same flags and compares the results with the Go backend's.
// A device that gives wrong results, crashes or takes too long is not opened. Package offload manages the
// memory of an open device as a cache.
//
// # Failure
//
// With a name other than "auto", Open opens that backend or returns an error. With "auto", Open falls back to the
// next kind of backend, unless Options.RequireXLA is set. Choice.Why then says in one line what was wrong with the
// faster backends, and how to get them. A damaged library in the cache is never loaded: it is
// downloaded again, or is an error with Options.Offline. Nothing is
// written to standard output.
//
// This package uses private fields of XLA, go-xla and GoMLX. Read UPGRADING.md before changing their versions.
package backend

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"runtime"
	"strconv"
	"strings"

	"carillon/backend/nvidia"
	"carillon/backend/xlaplugin"
	"carillon/internal/flash"

	"github.com/dustin/go-humanize"
	"github.com/gomlx/compute"
)

// The kinds of backend, which are also the names that Options.Name takes.
const (
	Auto = "auto" // the first of CUDA, TPU, CPU and Go that can be opened
	CUDA = "cuda" // XLA on an NVIDIA GPU
	TPU  = "tpu"  // XLA on a TPU
	CPU  = "cpu"  // XLA on the host's cores
	Go   = "go"   // GoMLX's pure Go backend

	FakeGPU = "fakegpu" // XLA on the host's cores, behaving like a GPU (package fakegpu); Auto never takes it
)

// IsDevice reports whether a kind of backend is an accelerator, with its own memory and bfloat16 matmuls.
func IsDevice(kind string) bool { return kind == CUDA || kind == TPU || kind == FakeGPU }

// HasXLA reports whether this build can open XLA's plugins.
func HasXLA() bool { return noXLA() == nil }

// maxThreads is the largest valid Options.Threads.
const maxThreads = 256

// ShareOfCores divides this machine's cores among several processes, and returns the Options.Threads for each.
func ShareOfCores(processes int) int {
	return min(1+(runtime.GOMAXPROCS(0)-1)/max(1, processes), maxThreads)
}

// Options say which backend to open and where its files are. The zero value opens the
// best backend that needs no device test, and prints and logs nothing.
type Options struct {
	// Name is a kind of backend, "cuda:FILE" or "tpu:FILE" with the path of a plugin, or "fakegpu:N" with a
	// number of devices. The default is Auto.
	Name string

	Threads  int          // how many cores XLA uses, 1 to 256; 0 means all
	Batches  int          // how many batches the caller expects to run at the same time; it changes only the speed
	Devices  []int        // indices of the devices to use; nil means all that pass the device test
	Memory   int64        // limit on each device's memory, in bytes; 0 means the value of MemoryEnv, or else no limit
	CacheDir string       // where plugins and compiled programs are stored; "" means diskcache.Root
	Offline  bool         // use what is installed, never the network
	Progress io.Writer    // progress messages while a plugin is downloaded or tested; nil: none
	Log      *slog.Logger // logger for warnings, such as overridden environment variables; may be nil

	// RequireXLA turns two of Auto's fallbacks into errors: when the CPU plugin cannot be installed or opened, and when
	// a device fails its test. Backends round differently, so a fallback would silently change a job's results. A build
	// without XLA still falls back.
	RequireXLA bool
	// Preallocate reserves the usable memory of each GPU up front, as one pool. Otherwise the pool grows in regions that
	// never merge, so an allocation can fail although much memory is free (jax-ml/jax#788).
	Preallocate bool
	// MaxPool limits Memory further, but only on a GPU of NVIDIA. 0 means no limit.
	MaxPool int64

	Source     xlaplugin.Source // where plugins come from; Options.Offline overrides Source.Offline
	PluginDir  string           // the only directory to use for plugins; by default they are under CacheDir
	ProgramDir string           // the directory for compiled programs; by default they are under CacheDir

	// Prober is the command that starts the device test in a child process, which must call ProbeCommand. The test's
	// flags are appended to it. If Prober is empty, a device can only be opened if Tried is set.
	Prober []string
	// Tried skips the device test, because the parent process has already run it.
	Tried bool
	// ProberEnv is added to the Prober's environment, for example to select one of several devices.
	ProberEnv []string
	// FlashAttention adds cuDNN's flash attention to the device test.
	FlashAttention bool
	// TryFlashAttention does the same, but a device that fails only that part is still used (Choice.FlashFailure).
	TryFlashAttention bool
	// FlashKernels and FlashFailure are, with Tried, those of the parent process's Choice.
	FlashKernels flash.Kernels
	FlashFailure string

	plugin   string // the FILE in a Name such as "cuda:FILE"
	fakeGPUs int    // the N in the Name "fakegpu:N", otherwise 1
	root     string // root of the file system: "/", except in tests
}

// Backend is an open engine. It may be used by several goroutines.
type Backend struct {
	compute compute.Backend
	choice  Choice
	number  int        // device number
	devices []*Backend // one Backend for each device; nil on the host

	addsInOrder bool
}

// A Choice describes a backend that can be opened on this machine.
type Choice struct {
	Kind     string // CUDA, TPU, CPU, Go or FakeGPU
	Device   string // the model of a GPU or TPU, if it was tested or opened
	Devices  []int  // indices of the devices that are used; nil on the host
	Memory   int64  // usable bytes of each device; 0 if unknown
	Name     string // the Options.Name that opens exactly this backend in another process
	Why      string // one line on why this backend was chosen and, after a fallback, how to get a better one
	Threads  int    // the cores that XLA uses, if it computes on the host
	Fallback bool   // whether Auto had to skip XLA, or a device that the machine has

	// NominalMemory is the size of each device in bytes, whatever is free or allowed. It is 0 if unknown, as for the fake GPU.
	NominalMemory int64
	// Capability is an NVIDIA GPU's compute capability, such as 8.9, or 0.
	Capability float64

	FlashKernels flash.Kernels // those that have passed their test on the devices
	FlashFailure string        // why another one has failed it, or ""

	Exclusive bool     // only one process at a time can open the devices
	Unused    []string // a reason for each of the machine's devices that is not in Devices
	Notes     []string // what the user should know about the devices, such as the memory that other programs hold
}

// Platform names the kind of backend and of processor, such as "cpu/amd64".
func (c Choice) Platform() string { return c.Kind + "/" + runtime.GOARCH }

// DeviceKind names the hardware, such as "cuda NVIDIA A10G" or "cpu amd64". Machines of one kind compute the same bits.
// "cpu amd64" and "cpu arm64" also agree with each other.
func (c Choice) DeviceKind() string {
	if c.Kind == FakeGPU {
		return FakeGPU
	}
	return c.Kind + " " + cmp.Or(c.Device, runtime.GOARCH)
}

// SharedBy returns a copy of c for one of several processes that share the devices: Memory is reduced to that
// process's share of a GPU. It returns an error if that many processes cannot use the devices at once.
func (c Choice) SharedBy(processes int) (Choice, error) {
	n := int64(processes)
	reserve := (n - 1) * nvidia.ProcessBytes

	switch {
	case n <= 1:
		return c, nil
	case c.Kind == TPU:
		return c, errors.New("only one process can open its TPU")
	case c.Exclusive:
		return c, errors.New("its GPU's compute mode allows one process")
	case c.Kind != CUDA || c.Memory == 0:
		return c, nil
	case c.Memory <= reserve:
		return c, fmt.Errorf("each further process needs %s of its GPU for CUDA's context and libraries, and %s are usable",
			humanize.Bytes(nvidia.ProcessBytes), humanize.Bytes(uint64(c.Memory)))
	}

	c.Memory = (c.Memory - reserve) / n
	return c, nil
}

// UsableMemory returns how many bytes XLA may use of a GPU's or TPU chip's memory, if no other program uses it.
func UsableMemory(total float64) float64 { return max(total-nvidia.ProcessBytes, total/2) }

// Driver returns the version of the kernel module for a kind of backend, or "" if it is not known.
func Driver(kind string) string {
	if kind != CUDA {
		return ""
	}
	return nvidia.DriverVersion("/")
}

// Flags returns the flags with which a child process opens exactly this backend.
func (c Choice) Flags() []string {
	flags := []string{"--backend", c.Name, "--offline"}
	namesDevice := c.Name != c.Kind // as in "cuda:FILE" or "fakegpu:N"
	if namesDevice {
		flags = append(flags, "--tried")
	}
	if c.FlashKernels != 0 && c.Kind == CUDA {
		flags = append(flags, "--flash-kernels", strconv.Itoa(int(c.FlashKernels)))
	}
	if c.FlashFailure != "" {
		flags = append(flags, "--flash-failure", c.FlashFailure)
	}
	if c.Threads > 0 {
		flags = append(flags, "--threads", strconv.Itoa(c.Threads))
	}
	if c.Memory > 0 {
		flags = append(flags, "--device-memory", strconv.FormatInt(c.Memory, 10))
	}
	if len(c.Devices) > 0 {
		flags = append(flags, "--use-devices", (*DeviceList)(&c.Devices).String())
	}

	return flags
}

// Compute returns the engine for building and running graphs. Only packages that build
// graphs, such as model, may call it.
func (b *Backend) Compute() compute.Backend { return b.compute }

// Choice returns what was opened.
func (b *Backend) Choice() Choice { return b.choice }

// Kind returns CUDA, TPU, CPU, Go or FakeGPU.
func (b *Backend) Kind() string { return b.choice.Kind }

// Why says in one line what was opened and why; after a fallback, also how to get a
// better backend.
func (b *Backend) Why() string { return b.choice.Why }

// Threads returns how many cores XLA uses on the CPU, and so how many programs are worth running at
// the same time. It is 0 for other backends.
func (b *Backend) Threads() int {
	if b.choice.Kind != CPU {
		return 0
	}
	return b.choice.Threads
}

// AddsInOrder reports whether matmuls and sums run on the kernels of package kernels. A row of a result then has the same bits in a
// batch of any size.
func (b *Backend) AddsInOrder() bool { return b.addsInOrder }

// Close frees the engine. Nothing that was made with it may be used afterwards.
func (b *Backend) Close() { b.compute.Finalize() }

// Open opens the backend that o names. It returns ctx's error when ctx ends while
// a plugin is being downloaded or tested.
func Open(ctx context.Context, o Options) (*Backend, error) {
	o, err := o.withDefaults()
	if err != nil {
		return nil, err
	}

	c, reasons, err := o.chooseDevice(ctx)
	if err != nil {
		return nil, err
	}
	if c.Kind == "" {
		return openHost(ctx, o, reasons)
	}

	be, err := openDevice(o, c)
	if err == nil {
		return be, nil
	}
	if o.Name != Auto || o.RequireXLA {
		return nil, fmt.Errorf("open the %s backend: %w", c.Kind, err)
	}

	return openHost(ctx, o, append(reasons, notUsed(c.Kind, err)))
}

// Choose returns what Open would open, without opening a device in this process. Other processes on this machine
// can open that backend by passing Choice.Name as Options.Name. They may set Options.Tried, because Choose has
// already tested the device.
func Choose(ctx context.Context, o Options) (Choice, error) {
	o, err := o.withDefaults()
	if err != nil {
		return Choice{}, err
	}

	c, reasons, err := o.chooseDevice(ctx)
	if err != nil {
		return Choice{}, err
	}
	if c.Kind != "" {
		return c, nil
	}

	be, err := openHost(ctx, o, reasons)
	if err != nil {
		return Choice{}, err
	}
	defer be.Close()

	return be.choice, nil
}

// ErrNoXLA is wrapped by the error if XLA is unavailable and Options.RequireXLA forbids the Go backend.
var ErrNoXLA = errors.New("cannot open XLA")

// openHost opens a backend on the host's cores. reasons says why no device is used.
func openHost(ctx context.Context, o Options, reasons []string) (*Backend, error) {
	if o.Name == Go {
		return openGo(o, "go: GoMLX's pure Go backend, as requested")
	}

	be, err := openCPU(ctx, o)
	if err != nil {
		return fallBackToGo(ctx, o, err, reasons)
	}
	if o.Name == FakeGPU {
		return be.fakeGPU(o)
	}

	be.choice.Why = strings.Join(append([]string{be.choice.Why}, reasons...), "; ")
	be.choice.Fallback = len(reasons) > 0
	return be, nil
}

// fallBackToGo opens the Go backend after XLA's CPU plugin has failed with cpuErr. It returns an error if o allows
// no fallback.
func fallBackToGo(ctx context.Context, o Options, cpuErr error, reasons []string) (*Backend, error) {
	switch {
	case ctx.Err() != nil:
		return nil, fmt.Errorf("open the cpu backend: %w", ctx.Err())
	case o.Name != Auto:
		return nil, fmt.Errorf("open the %s backend: %w", o.Name, cpuErr)
	case o.RequireXLA && HasXLA():
		return nil, fmt.Errorf("%w: %w", ErrNoXLA, cpuErr)
	}

	reasons = append([]string{"go: XLA, about 20 times faster, is not available: " + oneLine(cpuErr)}, reasons...)
	be, err := openGo(o, strings.Join(reasons, "; "))
	if err != nil {
		return nil, err
	}
	be.choice.Fallback = true
	return be, nil
}

// withDefaults checks o and returns it with its defaults in place.
func (o Options) withDefaults() (Options, error) {
	o.root = cmp.Or(o.root, "/")
	o.Threads = cmp.Or(o.Threads, ShareOfCores(1))
	o.Log = cmp.Or(o.Log, slog.New(slog.DiscardHandler))
	if o.Progress == nil {
		o.Progress = io.Discard
	}

	o, err := o.parseName()
	if err != nil {
		return o, err
	}
	if o.Threads < 1 || o.Threads > maxThreads {
		return o, fmt.Errorf("threads %d is out of range; use 1 to %d", o.Threads, maxThreads)
	}

	if o.Memory == 0 {
		if o.Memory, err = memoryFromEnv(); err != nil {
			return o, err
		}
	}

	return o, checkUserFlags()
}

// CheckName returns an error unless name is a valid Options.Name.
func CheckName(name string) error {
	_, err := Options{Name: name}.parseName()
	return err
}

// parseName validates o.Name, and splits it into the kind and the plugin's file or the number of fake GPUs.
func (o Options) parseName() (Options, error) {
	kind, argument, hasArgument := strings.Cut(cmp.Or(o.Name, Auto), ":")
	o.fakeGPUs = 1

	switch kind {
	case FakeGPU:
		count, err := strconv.Atoi(cmp.Or(argument, "1"))
		if err != nil || count < 1 || count > maxFakeGPUs {
			return o, fmt.Errorf("backend %q: expected %s:N with 1 to %d devices", o.Name, FakeGPU, maxFakeGPUs)
		}
		o.fakeGPUs = count
	case Auto, CPU, Go:
		if hasArgument {
			return o, fmt.Errorf("backend %q: only cuda and tpu take a file", o.Name)
		}
	case CUDA, TPU:
		if hasArgument {
			path, err := pluginFile(argument)
			if err != nil {
				return o, fmt.Errorf("backend %q: %w", o.Name, err)
			}
			o.plugin = path
		}
	default:
		return o, fmt.Errorf("backend %q is unknown; use auto, cuda, tpu, cpu or go", o.Name)
	}

	o.Name = kind
	return o, nil
}

// oneLine returns err's text without line breaks.
func oneLine(err error) string { return strings.Join(strings.Fields(err.Error()), " ") }
