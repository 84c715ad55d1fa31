package agent

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"carillon/model/backend"
)

// Device is what one node computes on: cores, or all GPUs or TPU chips that the machine offers.
type Device struct {
	Name    string   // "cuda:0,1"
	Backend string   // for --backend: auto, cuda, tpu, cpu or go
	Env     []string // hides the other GPUs from the node
}

// ParseDevices parses the devices that a machine offers: all (every GPU, else the TPU,
// else one node on the CPU), or one of cpu:N (N nodes), cuda:0,1 (these GPUs), cuda, tpu,
// go and standin:N (one node with N devices).
func ParseDevices(text string) ([]Device, error) { return parseDevices(text, "/dev") }

func parseDevices(text, dev string) ([]Device, error) {
	kind, rest, numbered := strings.Cut(text, ":")
	switch {
	case text == "all":
		return allDevices(dev), nil
	case kind == backend.StandIn:
		return []Device{{Name: text, Backend: text}}, backend.CheckName(text)
	case kind == backend.CPU || kind == backend.Go:
		n := 1
		if numbered {
			var err error
			if n, err = strconv.Atoi(rest); err != nil || n < 1 || n > 64 {
				return nil, fmt.Errorf("devices %q: expected %s:N with N from 1 to 64", text, kind)
			}
		}
		return repeatDevice(kind, n), nil
	case kind == backend.CUDA && numbered:
		return parseGPUs(strings.Split(rest, ","))
	case text == backend.CUDA:
		return parseGPUs(gpuNumbers(dev))
	case text == backend.TPU:
		return []Device{{Name: backend.TPU, Backend: backend.TPU}}, nil
	}
	return nil, fmt.Errorf("devices %q: expected all, cpu, cpu:N, cuda, cuda:0,1, tpu or go", text)
}

// allDevices lists the GPUs that the system has, or else a device that the backend
// chooses.
func allDevices(dev string) []Device {
	if all, err := parseGPUs(gpuNumbers(dev)); err == nil {
		return all
	}
	return []Device{{Name: backend.CPU, Backend: backend.Auto}} // Auto also finds a TPU
}

// visibleGPUs is the environment variable with which Slurm and others assign GPUs.
const visibleGPUs = "CUDA_VISIBLE_DEVICES"

// gpuNumbers lists the GPUs in CUDA_VISIBLE_DEVICES, or if it is not set, those with a
// device file.
func gpuNumbers(dev string) (numbers []string) {
	if list, ok := os.LookupEnv(visibleGPUs); ok {
		return strings.FieldsFunc(list, func(r rune) bool { return r == ',' || r == ' ' })
	}
	files, _ := filepath.Glob(filepath.Join(dev, "nvidia[0-9]*"))
	for _, f := range files {
		numbers = append(numbers, strings.TrimPrefix(filepath.Base(f), "nvidia"))
	}
	return numbers
}

func repeatDevice(kind string, n int) (all []Device) {
	for i := range n {
		all = append(all, Device{Name: fmt.Sprintf("%s:%d", kind, i), Backend: kind})
	}
	return all
}

// parseGPUs returns the one node that has these GPUs.
func parseGPUs(numbers []string) ([]Device, error) {
	for i, text := range numbers {
		n, err := strconv.Atoi(text)
		named := strings.HasPrefix(text, "GPU-") || strings.HasPrefix(text, "MIG-")
		if !named && (err != nil || n < 0) || slices.Contains(numbers[:i], text) {
			return nil, fmt.Errorf("devices: GPU %q: expected each GPU's number once, as in cuda:0,1", text)
		}
	}
	if len(numbers) == 0 {
		return nil, fmt.Errorf("devices: this machine has no GPU (no /dev/nvidia0)")
	}
	list := strings.Join(numbers, ",")
	return []Device{{Name: "cuda:" + list, Backend: backend.CUDA, Env: []string{visibleGPUs + "=" + list}}}, nil
}
