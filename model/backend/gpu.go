package backend

import (
	"cmp"
	"context"
	"encoding/csv"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"carillon/internal/xlaplugin"
)

// GPU is an NVIDIA GPU as nvidia-smi describes it.
type GPU struct {
	Name, UUID string
	Capability float64 // the compute capability, such as 8.9; 0: not known
	Memory     int64   // in bytes; 0: not known
	Driver     string
}

// smiTimeout limits nvidia-smi, which hangs if a GPU does.
const smiTimeout = 20 * time.Second

// GPUs returns all GPUs of this machine, also those that CUDA_VISIBLE_DEVICES hides. It needs no plugin. It returns none
// if nvidia-smi is missing, and an error with its message if it fails.
func GPUs(ctx context.Context) ([]GPU, error) {
	ctx, cancel := context.WithTimeout(ctx, smiTimeout)
	defer cancel()
	const query = "--query-gpu=name,compute_cap,memory.total,driver_version,uuid"
	for _, program := range []string{"nvidia-smi", "/usr/local/nvidia/bin/nvidia-smi", "/usr/lib/wsl/lib/nvidia-smi"} { // GKE, WSL 2
		cmd := exec.CommandContext(ctx, program, query, "--format=csv,noheader,nounits")
		cmd.WaitDelay = time.Second
		text, err := cmd.Output()
		if err == nil {
			return parseGPUs(string(text)), nil
		}
		if failure, ok := errors.AsType[*exec.ExitError](err); ok {
			return nil, fmt.Errorf("nvidia-smi: %w: %s", err, strings.Join(strings.Fields(string(text)+string(failure.Stderr)), " "))
		}
	}
	return nil, nil
}

// brokenDriver matches the errors of nvidia-smi that CUDA would get, too.
var brokenDriver = regexp.MustCompile(`version mismatch|couldn't communicate with the NVIDIA driver`)

func parseGPUs(text string) (all []GPU) {
	r := csv.NewReader(strings.NewReader(text))
	r.FieldsPerRecord, r.TrimLeadingSpace = 5, true
	rows, _ := r.ReadAll() // none for an unknown format
	for _, row := range rows {
		capability, _ := strconv.ParseFloat(row[1], 64) // 0 for [N/A]
		mebibytes, _ := strconv.ParseUint(row[2], 10, 32)
		all = append(all, GPU{row[0], row[4], capability, int64(mebibytes) << 20, row[3]})
	}
	return all
}

// visibleGPUs returns the GPUs that a process with o.ProberEnv sees, and the error of GPUs.
func (o Options) visibleGPUs(ctx context.Context) ([]GPU, error) {
	environment := map[string]string{}
	for _, entry := range append(os.Environ(), o.ProberEnv...) {
		name, value, _ := strings.Cut(entry, "=")
		environment[name] = value
	}
	all, err := GPUs(ctx)
	return visibleOf(all, environment["CUDA_VISIBLE_DEVICES"], environment["CUDA_DEVICE_ORDER"]), err
}

// visibleOf returns those GPUs, in nvidia-smi's order, that a list of numbers and UUIDs names; "" names all. It leaves
// out MIG slices. CUDA numbers the fastest GPU first, unless order is PCI_BUS_ID; that is taken to be the newest.
func visibleOf(all []GPU, list, order string) (visible []GPU) {
	if list == "" {
		return all
	}
	if order != "PCI_BUS_ID" {
		slices.SortStableFunc(all, func(a, b GPU) int { return cmp.Compare(b.Capability, a.Capability) })
	}
	for i, g := range all {
		if slices.ContainsFunc(strings.Split(list, ","), func(name string) bool {
			return name == strconv.Itoa(i) || strings.HasPrefix(name, "GPU-") && strings.HasPrefix(g.UUID, name)
		}) {
			visible = append(visible, g)
		}
	}
	return visible
}

// Driver returns the version of the kernel's driver for a kind of backend, or "" if it has none or does not tell.
func Driver(kind string) string {
	if kind != CUDA {
		return ""
	}
	return nvidiaDriver("/")
}

func nvidiaDriver(root string) string {
	described := driverVersion.FindString(readTrimmed(filepath.Join(root, "proc/driver/nvidia/version"))) // also in gVisor
	return cmp.Or(readTrimmed(filepath.Join(root, "sys/module/nvidia/version")), described)
}

var driverVersion = regexp.MustCompile(`\b\d{3}\.\d+(\.\d+)?`)

// checkGPUs returns an error if the pinned CUDA plugin is known not to work with the visible GPUs or their driver.
func (o Options) checkGPUs(ctx context.Context) error {
	gpus, err := o.visibleGPUs(ctx)
	if err != nil && brokenDriver.MatchString(err.Error()) {
		return fmt.Errorf("NVIDIA's driver does not work: %w; after an upgrade of the driver, reboot", err)
	}
	driver := nvidiaDriver(o.root)
	for _, g := range gpus {
		if g.Capability > 0 && g.Capability < xlaplugin.MinComputeCapability {
			return fmt.Errorf("the %s has compute capability %.1f; CUDA 13 needs %.1f or later, such as a T4, L4, A100 or H100. "+
				"If the machine has such a GPU, select it with CUDA_VISIBLE_DEVICES", g.Name, g.Capability, xlaplugin.MinComputeCapability)
		}
		driver = g.Driver
	}
	major, _, _ := strings.Cut(driver, ".")
	if n, err := strconv.Atoi(major); err == nil && n < xlaplugin.MinCUDADriver {
		return fmt.Errorf("NVIDIA's driver is %s; CUDA 13 needs driver %d or later. Upgrade it, or name your own plugin as cuda:FILE",
			driver, xlaplugin.MinCUDADriver)
	}
	return nil
}

// gpuReserve is the memory that XLA leaves on a GPU for CUDA's context, cuBLAS and cuDNN, in bytes.
const gpuReserve = 1.5e9

// UsableMemory returns how many bytes XLA may use of a GPU's or TPU chip's memory.
func UsableMemory(total float64) float64 { return max(total-gpuReserve, total/2) }

// cudaOptions returns go-xla's options for the memory of these GPUs. One fraction holds for all, so the smallest decides.
// A pool that grows on demand has regions that never merge, so it can fail with much free memory (jax-ml/jax#788).
func cudaOptions(gpus []GPU, preallocate bool) string {
	var bytes int64
	for _, g := range gpus {
		bytes = lesserLimit(bytes, g.Memory)
	}
	smallest := cmp.Or(float64(bytes), 10e9) // if it is not known, a small MIG slice
	return fmt.Sprintf(",preallocate=%t,memory_fraction=%.3f", preallocate, UsableMemory(smallest)/smallest)
}
