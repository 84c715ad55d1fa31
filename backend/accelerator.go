package backend

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"carillon/backend/nvidia"
	"carillon/backend/xlaplugin"
	"carillon/internal/flash"
)

// An accelerator is a kind of device that an XLA plugin drives.
type accelerator struct {
	kind        string
	evidence    string                 // how such a device is detected, for error messages
	present     func(root string) bool // reports whether the machine has such a device; root is "/" except in tests
	files       []string               // the plugin's file names, relative to pluginDirs
	flags       []xlaFlag              // XLA flags that make the results reproducible
	recentFlags []xlaFlag              // further flags, for a plugin that knows them
	env         []setting              // environment variables for the plugin and its libraries
	bundle      xlaplugin.Bundle       // the plugin and its dependencies
}

// accelerators lists the kinds of device in the order in which Auto tries them.
var accelerators = []accelerator{cuda, tpu}

var cuda = accelerator{
	kind:        CUDA,
	evidence:    "/dev/nvidia0 or another of its kind",
	present:     hasNVIDIA,
	files:       []string{"pjrt_c_api_cuda_plugin.so", "nvidia/pjrt_c_api_cuda_plugin.so"},
	flags:       cudaFlags,
	recentFlags: recentCUDAFlags,
	env: []setting{
		// cuBLAS and cuDNN must not compute matmuls in TF32, which has a 10-bit mantissa.
		{name: "NVIDIA_TF32_OVERRIDE", value: "0"},
		// cuBLAS needs one workspace per stream for reproducible bits.
		{name: "CUBLAS_WORKSPACE_CONFIG", value: ":4096:8"},
		// Package offload relies on a program having allocated its memory by the time its launch returns. With
		// asynchronous dispatch, the allocation could come later.
		{name: "PJRT_GPU_ENABLE_ASYNC_DISPATCH", value: ""},
		// Carillon offloads buffers and sizes the memory pool itself.
		{name: "TF_FORCE_UNIFIED_MEMORY", value: ""},
		{name: "TF_PER_DEVICE_MEMORY_LIMIT_MB", value: ""},
		// go-xla must not search for libraries, because it would add to XLA_FLAGS.
		{name: "GOPJRT_CUDA_CHECKS", value: "0"},
	},
	bundle: xlaplugin.CUDA,
}

var tpu = accelerator{
	kind:     TPU,
	evidence: "a TPU on the PCI bus, or TPU_NAME",
	present:  hasTPU,
	files:    []string{"pjrt_c_api_tpu_plugin.so", "libtpu.so"},
	env: []setting{
		{name: "LIBTPU_INIT_ARGS", value: ""}, // the TPU compiler's flags
		// Each host of a slice is a machine of its own. libtpu would otherwise wait for the slice's other hosts.
		{name: "TPU_HOST_BOUNDS", value: "1,1,1"},
		{name: "TPU_PROCESS_BOUNDS", value: "1,1,1"},
		{name: "TPU_WORKER_HOSTNAMES", value: "localhost"},
		{name: "TPU_WORKER_ID", value: "0"},
	},
	bundle: xlaplugin.TPU,
}

// check returns an error if the machine has an NVIDIA GPU on which the pinned plugin cannot run. The pinned plugin is
// the version that Carillon installs. Other kinds of device have no such check.
func (d accelerator) check(ctx context.Context, o Options) error {
	if d.kind == CUDA && d.present(o.root) {
		return nvidia.Check(ctx, o.root)
	}
	return nil
}

func acceleratorOf(kind string) (accelerator, bool) {
	for _, d := range accelerators {
		if d.kind == kind {
			return d, true
		}
	}
	return accelerator{}, false
}

// chooseDevice selects a GPU or TPU, and tests it. The zero Choice means that the host should compute instead, and
// reasons explains each device that Auto has skipped. A device that o names explicitly is never skipped: if it is
// unavailable, chooseDevice returns an error.
func (o Options) chooseDevice(ctx context.Context) (c Choice, reasons []string, err error) {
	if d, ok := acceleratorOf(o.Name); ok {
		c, err := o.prepare(ctx, d)
		if err != nil {
			return Choice{}, nil, fmt.Errorf("open the %s backend: %w", d.kind, err)
		}
		return c, nil, nil
	}
	if o.Name != Auto {
		return Choice{}, nil, nil
	}

	for _, d := range accelerators {
		if !d.present(o.root) {
			continue
		}

		c, err := o.prepare(ctx, d)
		if err == nil {
			return c, reasons, nil
		}
		if ctx.Err() != nil {
			return Choice{}, nil, fmt.Errorf("open the %s backend: %w", d.kind, ctx.Err())
		}

		forbidsFallback := errors.Is(err, ErrFlashAttention) || (o.RequireXLA && errors.Is(err, ErrDeviceTest))
		if forbidsFallback {
			// Do not fall back to another backend. Its results would not match this device's bit for bit, which would
			// silently change the job's weights.
			return Choice{}, nil, fmt.Errorf("open the %s backend: %w", d.kind, err)
		}
		reasons = append(reasons, notUsed(d.kind, err))
	}

	return Choice{}, reasons, nil
}

// ErrDeviceTest is wrapped by the error for a device that has a plugin but fails its test.
var ErrDeviceTest = errors.New("the device test has failed")

func notUsed(kind string, err error) string { return kind + " is not used: " + oneLine(err) }

// prepare finds the device's plugin and tests the device. It downloads a missing plugin only if the user asked for
// this kind of device explicitly, not with Auto.
func (o Options) prepare(ctx context.Context, d accelerator) (Choice, error) {
	path, err := o.findPlugin(ctx, d)
	if err != nil {
		return Choice{}, err
	}

	c := Choice{Kind: d.kind, Name: d.kind + ":" + path, Why: fmt.Sprintf("%s: XLA's plugin %s", d.kind, path)}
	if o.Tried {
		c.FlashKernels = o.FlashKernels
		c.FlashFailure = o.FlashFailure
		return c, nil
	}

	result, err := o.Test(ctx, c.Name)
	if err != nil {
		return Choice{}, fmt.Errorf("%w: %w", ErrDeviceTest, err)
	}

	c.Device = result.Device
	c.Devices = result.Passed
	c.Memory = lesserLimit(result.Memory, o.Memory)
	c.NominalMemory = result.NominalMemory
	c.Capability = result.Capability
	c.Exclusive = result.Exclusive
	c.FlashKernels = result.FlashKernels
	c.FlashFailure = result.FlashFailure

	summary := fmt.Sprintf("%s: %d x %s, XLA's plugin %s, tried: within %.0e of the Go backend",
		d.kind, len(result.Passed), result.Device, path, result.Worst)
	c.Why = strings.Join(slices.Concat([]string{summary}, result.Notes, result.Unused, result.Failed), "; ")
	return c, nil
}

// findPlugin returns the path of the device's plugin. In order of preference, that is the file that the user has
// named, the pinned plugin in the cache, a plugin in go-xla's search path, or a new installation of the pinned plugin.
func (o Options) findPlugin(ctx context.Context, d accelerator) (string, error) {
	if err := noXLA(); err != nil {
		return "", err
	}
	if o.plugin != "" {
		return o.plugin, nil
	}
	if !d.present(o.root) {
		return "", fmt.Errorf("no such device found: expected %s; to try a plugin anyway, use %s:FILE", d.evidence, d.kind)
	}

	pinned := o.installed(d.bundle)
	if inSearchPath := installedPlugin(d, pluginDirs(os.Getenv)); pinned == "" && inSearchPath != "" {
		return inSearchPath, nil
	}
	if err := d.check(ctx, o); err != nil {
		return "", err
	}
	if pinned != "" {
		return pinned, nil
	}

	in, err := o.installer(d.bundle)
	if err != nil {
		return "", err
	}
	if o.Name == Auto && !in.HaveWheels() {
		return "", fmt.Errorf("its plugin is not installed; carillon backend install %s fetches it once (%.1f GB), and %s:FILE uses yours",
			d.kind, float64(in.Size())/1e9, d.kind)
	}
	return in.Run(ctx)
}

// pluginFile checks a plugin's file, and returns its absolute path with symbolic links resolved. go-xla would
// mistake a relative path for the name of a plugin.
func pluginFile(file string) (string, error) {
	if file == "" {
		return "", errors.New("the file name is missing")
	}

	path, err := filepath.Abs(file)
	if err != nil {
		return "", err
	}

	// NVIDIA's libraries are next to the real file, not next to a link.
	path, err = filepath.EvalSymlinks(path)
	if err != nil {
		return "", err
	}

	// go-xla parses whatever follows a comma as options.
	if strings.Contains(path, ",") {
		return "", fmt.Errorf("%s has a comma in its path, which go-xla does not support", path)
	}
	info, err := os.Stat(path)
	if err != nil {
		return "", err
	}
	if !info.Mode().IsRegular() {
		return "", fmt.Errorf("%s is not a file; expected the plugin's library", path)
	}

	return path, nil
}

// pluginDirs returns the directories where go-xla looks for plugins, except for the system's library path.
// go-xla's own search is not used, because it loads whatever it finds without testing it.
func pluginDirs(getenv func(string) string) []string {
	if list := getenv("PJRT_PLUGIN_LIBRARY_PATH"); list != "" {
		return filepath.SplitList(list)
	}

	var dirs []string
	if home := getenv("HOME"); home != "" {
		dirs = append(dirs, filepath.Join(home, ".local/lib/go-xla"))
	}
	dirs = append(dirs, "/usr/local/lib/go-xla")
	return append(dirs, filepath.SplitList(getenv("LD_LIBRARY_PATH"))...)
}

// installedPlugin returns the first plugin for the device in dirs, or "". It ignores relative directories.
func installedPlugin(d accelerator, dirs []string) string {
	for _, dir := range dirs {
		if !filepath.IsAbs(dir) {
			continue
		}
		for _, file := range d.files {
			if path, err := pluginFile(filepath.Join(dir, file)); err == nil {
				return path
			}
		}
	}
	return ""
}

// hasNVIDIA reports whether the driver has made a device file for a GPU. Under WSL that file is /dev/dxg.
func hasNVIDIA(root string) bool {
	return !hidesGPUs() && (anyFile(root, "dev/nvidia[0-9]*") || anyFile(root, "dev/dxg"))
}

// hidesGPUs reports whether CUDA_VISIBLE_DEVICES is empty or -1, which hides all GPUs.
func hidesGPUs() bool {
	visible, set := os.LookupEnv("CUDA_VISIBLE_DEVICES")
	return set && (visible == "" || visible == "-1")
}

// tpuDeviceIDs are the PCI device IDs of TPUs. The vendor ID is not enough, because Google's other devices,
// such as network cards, share it.
var tpuDeviceIDs = []string{"0x0027", "0x0056", "0x005e", "0x0062", "0x0063", "0x006f", "0x0076"}

const googleVendor = "0x1ae0"

// hasTPU reports whether the machine has a TPU: as a PCI device, or according to TPU_NAME,
// which Google's images set.
func hasTPU(root string) bool {
	if os.Getenv("TPU_NAME") != "" {
		return true
	}
	return hasPCIDevice(root, googleVendor, "device", tpuDeviceIDs)
}

const nvidiaVendor = "0x10de"

// displayClasses are the PCI classes of GPUs: VGA controller and 3D controller.
var displayClasses = []string{"0x030000", "0x030200"}

// Accelerator returns CUDA or TPU if the machine whose files are under root has such a device, else "". It also finds
// a GPU whose driver has not loaded.
func Accelerator(root string) string {
	switch {
	case hasNVIDIA(root), !hidesGPUs() && hasPCIDevice(root, nvidiaVendor, "class", displayClasses):
		return CUDA
	case hasTPU(root):
		return TPU
	}
	return ""
}

// hasPCIDevice reports whether sysfs lists a device of this vendor whose attribute has one of the values.
func hasPCIDevice(root, vendor, attribute string, values []string) bool {
	dirs, _ := filepath.Glob(filepath.Join(root, "sys/bus/pci/devices/*"))
	for _, dir := range dirs {
		isFromVendor := readTrimmed(filepath.Join(dir, "vendor")) == vendor
		if isFromVendor && slices.Contains(values, readTrimmed(filepath.Join(dir, attribute))) {
			return true
		}
	}
	return false
}

func anyFile(root, pattern string) bool {
	found, err := filepath.Glob(filepath.Join(root, pattern))
	return err == nil && len(found) > 0
}

// readTrimmed returns a small file's text, or "" if it cannot be read.
func readTrimmed(path string) string {
	b, _ := os.ReadFile(path)
	return strings.TrimSpace(string(b))
}

// beforeAmpere matches the names of NVIDIA's GPUs that multiply bfloat16 no faster than float32.
var beforeAmpere = regexp.MustCompile(`Tesla|Quadro|TITAN|GTX|RTX 20[678]0|\b(T4G?|T\d{3,4}|V100)\b`)

// takesWideHeads matches the names of the GPUs on which cuDNN accepts flash.WideWidth: those of compute capability 9 and 10.
var takesWideHeads = regexp.MustCompile(`\b(G?H[128]00|H20|G?B[123]00)\b`)

// NominalFlashKernels returns the FlashKernels of a GPU that passes all tests.
func (c Choice) NominalFlashKernels() flash.Kernels {
	switch {
	case !c.HasBF16() || c.Kind == TPU:
		return 0
	case takesWideHeads.MatchString(c.Device):
		return flash.All
	}
	return flash.Usual
}

// HasBF16 reports whether the device has hardware for bfloat16. The fake GPU counts as having it.
func (c Choice) HasBF16() bool { return IsDevice(c.Kind) && !beforeAmpere.MatchString(c.Device) }
