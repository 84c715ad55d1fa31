package backend

import (
	"context"
	"encoding/csv"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"carillon/internal/xlaplugin"
)

// GPU is an NVIDIA GPU as nvidia-smi describes it.
type GPU struct {
	Name       string
	Capability float64 // the compute capability, such as 8.9; 0: not known
	Memory     int64   // in bytes; 0: not known
	Driver     string
}

// smiTimeout limits nvidia-smi, which hangs if a GPU does.
const smiTimeout = 20 * time.Second

// GPUs returns all GPUs of this machine, also those that CUDA_VISIBLE_DEVICES hides. It needs no plugin. It returns nil
// if nvidia-smi is missing or fails.
func GPUs(ctx context.Context) []GPU {
	ctx, cancel := context.WithTimeout(ctx, smiTimeout)
	defer cancel()
	const query = "--query-gpu=name,compute_cap,memory.total,driver_version"
	for _, program := range []string{"nvidia-smi", "/usr/local/nvidia/bin/nvidia-smi", "/usr/lib/wsl/lib/nvidia-smi"} { // GKE, WSL 2
		cmd := exec.CommandContext(ctx, program, query, "--format=csv,noheader,nounits")
		cmd.WaitDelay = time.Second
		if text, err := cmd.Output(); err == nil {
			return parseGPUs(string(text))
		}
	}
	return nil
}

func parseGPUs(text string) (all []GPU) {
	r := csv.NewReader(strings.NewReader(text))
	r.FieldsPerRecord, r.TrimLeadingSpace = 4, true
	rows, _ := r.ReadAll() // none for an unknown format
	for _, row := range rows {
		capability, _ := strconv.ParseFloat(row[1], 64) // 0 for [N/A]
		mebibytes, _ := strconv.ParseUint(row[2], 10, 32)
		all = append(all, GPU{row[0], capability, int64(mebibytes) << 20, row[3]})
	}
	return all
}

func (g GPU) isTooOld() bool {
	return g.Capability > 0 && g.Capability < xlaplugin.MinComputeCapability
}

// Driver returns the version of the kernel's driver for a kind of backend, or "" if it has none or does not tell.
func Driver(kind string) string {
	if kind != CUDA {
		return ""
	}
	return nvidiaDriver("/")
}

func nvidiaDriver(root string) string {
	return readTrimmed(filepath.Join(root, "sys/module/nvidia/version"))
}

// checkGPUs returns an error if the pinned CUDA plugin is known not to work on the system under root.
func checkGPUs(ctx context.Context, root string) error {
	gpus, driver := GPUs(ctx), nvidiaDriver(root)
	if len(gpus) > 0 {
		driver = gpus[0].Driver
	}
	if len(gpus) > 0 && !slices.ContainsFunc(gpus, func(g GPU) bool { return !g.isTooOld() }) {
		return fmt.Errorf("the %s has compute capability %.1f; CUDA 13 needs %.1f or later, such as a T4, L4, A100 or H100",
			gpus[0].Name, gpus[0].Capability, xlaplugin.MinComputeCapability)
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
	smallest := 0.0
	for _, g := range gpus {
		if !g.isTooOld() {
			smallest = float64(lesserLimit(int64(smallest), g.Memory))
		}
	}
	if smallest == 0 {
		smallest = 16e9 // a T4's
	}
	return fmt.Sprintf(",preallocate=%t,memory_fraction=%.3f", preallocate, UsableMemory(smallest)/smallest)
}
