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

	"carillon/internal/model/nvidia"
	"carillon/internal/xlaplugin"
)

// A device is a kind of accelerator that an XLA plugin drives.
type device struct {
	kind     string
	evidence string                 // what shows that the machine has one, for messages
	present  func(root string) bool // whether the system under root has one
	files    []string               // the plugin's names in the folders of pluginDirs
	flags    []xlaFlag              // XLA's, for reproducible bits
	env      []setting              // the same for the libraries below XLA
	bundle   xlaplugin.Bundle       // the plugin and its dependencies
}

// devices is in the order in which Auto tries them.
var devices = []device{cuda, tpu}

var cuda = device{
	kind:     CUDA,
	evidence: "/dev/nvidia0 or another of its kind",
	present:  hasNVIDIA,
	files:    []string{"pjrt_c_api_cuda_plugin.so", "nvidia/pjrt_c_api_cuda_plugin.so"},
	flags:    cudaFlags,
	env: []setting{
		{"NVIDIA_TF32_OVERRIDE", "0"},          // no TF32 (10-bit) products in cuBLAS and cuDNN
		{"CUBLAS_WORKSPACE_CONFIG", ":4096:8"}, // one workspace per stream: cuBLAS needs it for reproducible bits
		{"PJRT_GPU_ENABLE_ASYNC_DISPATCH", ""}, // a program must have its memory when it is launched: see offload.Allocator
		{"TF_FORCE_UNIFIED_MEMORY", ""},        // Carillon offloads by itself, and sizes the pool
		{"TF_PER_DEVICE_MEMORY_LIMIT_MB", ""},
		{"GOPJRT_CUDA_CHECKS", "0"}, // no search for libraries by go-xla, which would add to XLA_FLAGS
	},
	bundle: xlaplugin.CUDA,
}

var tpu = device{
	kind:     TPU,
	evidence: "a TPU on the PCI bus, or TPU_NAME",
	present:  hasTPU,
	files:    []string{"pjrt_c_api_tpu_plugin.so", "libtpu.so"},
	env:      []setting{{"LIBTPU_INIT_ARGS", ""}}, // the flags of its compiler
	bundle:   xlaplugin.TPU,
}

// check returns an error if the machine has such a device, and the pinned plugin cannot run on it.
func (d device) check(ctx context.Context, o Options) error {
	if d.kind == CUDA && d.present(o.root) {
		return nvidia.Check(ctx, o.root)
	}
	return nil
}

func deviceOf(kind string) (device, bool) {
	for _, d := range devices {
		if d.kind == kind {
			return d, true
		}
	}
	return device{}, false
}

// chooseDevice returns the device to open, after testing it. For Auto it may return none;
// reasons says why the devices that the machine has are not used. If o names a device that
// is not available, it returns an error.
func (o Options) chooseDevice(ctx context.Context) (c Choice, reasons []string, err error) {
	if d, ok := deviceOf(o.Name); ok {
		c, err := o.prepare(ctx, d)
		if err != nil {
			return Choice{}, nil, fmt.Errorf("open the %s backend: %w", d.kind, err)
		}
		return c, nil, nil
	}
	if o.Name != Auto {
		return Choice{}, nil, nil
	}
	for _, d := range devices {
		if !d.present(o.root) {
			continue
		}
		c, err := o.prepare(ctx, d)
		switch {
		case err == nil:
			return c, reasons, nil
		case ctx.Err() != nil:
			return Choice{}, nil, fmt.Errorf("open the %s backend: %w", d.kind, ctx.Err())
		case errors.Is(err, ErrFlashAttention), o.RequireXLA && errors.Is(err, ErrDeviceTest): // no other backend gives this job's bits
			return Choice{}, nil, fmt.Errorf("open the %s backend: %w", d.kind, err)
		}
		reasons = append(reasons, notUsed(d.kind, err))
	}
	return Choice{}, reasons, nil
}

// ErrDeviceTest is in the chain of the error for a device that has a plugin, and fails its test.
var ErrDeviceTest = errors.New("the device test has failed")

func notUsed(kind string, err error) string { return kind + " is not used: " + oneLine(err) }

// prepare finds the device's plugin, which it fetches if the user named the device, and
// tries it.
func (o Options) prepare(ctx context.Context, d device) (Choice, error) {
	path, err := o.findPlugin(ctx, d)
	if err != nil {
		return Choice{}, err
	}
	c := Choice{Kind: d.kind, Name: d.kind + ":" + path, Why: fmt.Sprintf("%s: XLA's plugin %s", d.kind, path)}
	if o.Tried {
		return c, nil
	}
	v, err := o.Test(ctx, c.Name)
	if err != nil {
		return Choice{}, fmt.Errorf("%w: %w", ErrDeviceTest, err)
	}

	c.Device = v.Device
	c.Devices = v.Passed
	c.Memory = lesserLimit(v.Memory, o.Memory)
	c.Exclusive = v.Exclusive
	c.Why = fmt.Sprintf("%s: %d x %s, XLA's plugin %s, tried: within %.0e of the Go backend",
		d.kind, len(v.Passed), v.Device, path, v.Worst)
	c.Why = strings.Join(slices.Concat([]string{c.Why}, v.Notes, v.Unused, v.Failed), "; ")
	return c, nil
}

// findPlugin returns the path of the device's plugin.
func (o Options) findPlugin(ctx context.Context, d device) (string, error) {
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
	if own := installedPlugin(d, pluginDirs(os.Getenv)); pinned == "" && own != "" {
		return own, nil
	}
	if err := d.check(ctx, o); err != nil || pinned != "" {
		return pinned, err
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

// pluginFile checks a plugin's file and returns its absolute path without links. go-xla
// would take a relative path for a plugin's name.
func pluginFile(file string) (string, error) {
	if file == "" {
		return "", errors.New("the file name is missing")
	}
	path, err := filepath.Abs(file)
	if err == nil {
		path, err = filepath.EvalSymlinks(path) // NVIDIA's libraries are beside the real file
	}
	if err != nil {
		return "", err
	}
	if strings.Contains(path, ",") { // go-xla takes what follows a comma for options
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

// pluginDirs returns the folders where go-xla looks for plugins, without the system's.
// go-xla's own search is not used because it loads what it finds, without a trial.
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

// installedPlugin returns the first of the device's files in the folders, or "".
func installedPlugin(d device, dirs []string) string {
	for _, dir := range dirs {
		for _, file := range d.files {
			if path, err := pluginFile(filepath.Join(dir, file)); err == nil && filepath.IsAbs(dir) {
				return path
			}
		}
	}
	return ""
}

// hasNVIDIA reports whether the driver has made a device file for a GPU.
func hasNVIDIA(root string) bool {
	return !hidesGPUs() && (anyFile(root, "dev/nvidia[0-9]*") || anyFile(root, "dev/dxg")) // dxg: Windows Subsystem for Linux
}

// hidesGPUs reports whether CUDA_VISIBLE_DEVICES is empty or -1, which hides all GPUs.
func hidesGPUs() bool {
	visible, set := os.LookupEnv("CUDA_VISIBLE_DEVICES")
	return set && (visible == "" || visible == "-1")
}

// tpuDeviceIDs are the device ids of Google's TPUs on the PCI bus. Its other devices,
// such as network cards, have the same vendor.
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
	case hasNVIDIA(root) || !hidesGPUs() && hasPCIDevice(root, nvidiaVendor, "class", displayClasses):
		return CUDA
	case hasTPU(root):
		return TPU
	}
	return ""
}

// hasPCIDevice reports whether a device of a vendor has one of some values in a file of its folder in sysfs.
func hasPCIDevice(root, vendor, file string, values []string) bool {
	devices, _ := filepath.Glob(filepath.Join(root, "sys/bus/pci/devices/*")) // none without sysfs
	return slices.ContainsFunc(devices, func(dir string) bool {
		return readTrimmed(filepath.Join(dir, "vendor")) == vendor && slices.Contains(values, readTrimmed(filepath.Join(dir, file)))
	})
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

// HasBF16 reports whether the device has hardware for bfloat16, or stands in for one that has.
func (c Choice) HasBF16() bool { return IsDevice(c.Kind) && !beforeAmpere.MatchString(c.Device) }
