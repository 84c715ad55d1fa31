package agent

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"carillon/backend"
)

// Device is what one node computes on: a share of the CPU's cores, or all GPUs or TPU chips that the machine offers.
type Device struct {
	Name    string   // for example "cuda:0,1"
	Backend string   // the value of --backend: auto, cuda, tpu, cpu or go
	Env     []string // environment that hides the GPUs that the user has not listed
}

// ParseDevices parses the devices that a machine offers. The text is one of:
//   - "all": one node with every GPU, else with the TPU, else on the CPU;
//   - "cuda" or "tpu": one node with all devices of that kind;
//   - "cuda:0,1": one node with these GPUs;
//   - "cpu" or "cpu:N": one or N nodes on the CPU, and likewise "go" for the pure Go backend;
//   - "fakegpu:N": one node with N emulated GPUs.
func ParseDevices(text string) ([]Device, error) { return parseDevices(text, "/") }

func parseDevices(text, root string) ([]Device, error) {
	kind, rest, numbered := strings.Cut(text, ":")

	switch {
	case text == "all":
		// If the machine has an accelerator, ask for it by name. backend.Auto could fall back to the CPU if the
		// accelerator does not open, and so hide the problem.
		if accelerator := backend.Accelerator(root); accelerator != "" {
			return []Device{{Name: accelerator, Backend: accelerator}}, nil
		}
		return []Device{{Name: backend.CPU, Backend: backend.Auto}}, nil

	case kind == backend.FakeGPU:
		return []Device{{Name: text, Backend: text}}, backend.CheckName(text)

	case kind == backend.CPU || kind == backend.Go:
		if !numbered {
			return repeatDevice(kind, 1), nil
		}
		n, err := strconv.Atoi(rest)
		valid := err == nil && n >= 1 && n <= 64
		if !valid {
			return nil, fmt.Errorf("devices %q: expected %s:N with N from 1 to 64", text, kind)
		}
		return repeatDevice(kind, n), nil

	case kind == backend.CUDA && numbered:
		return parseGPUs(strings.Split(rest, ","))

	case text == backend.CUDA || text == backend.TPU:
		// Let CUDA find the GPUs instead of listing them from /dev, where the numbers may differ: in a container,
		// /dev/nvidia3 may be CUDA's GPU 0.
		return []Device{{Name: text, Backend: text}}, nil
	}
	return nil, fmt.Errorf("devices %q: expected all, cpu, cpu:N, cuda, cuda:0,1, tpu or go", text)
}

// visibleGPUs is the environment variable with which Slurm and others assign GPUs.
const visibleGPUs = "CUDA_VISIBLE_DEVICES"

func repeatDevice(kind string, n int) (all []Device) {
	for i := range n {
		all = append(all, Device{Name: fmt.Sprintf("%s:%d", kind, i), Backend: kind})
	}
	return all
}

// parseGPUs returns a single Device with all the GPUs, which are given by number or by UUID.
func parseGPUs(numbers []string) ([]Device, error) {
	for i, text := range numbers {
		n, err := strconv.Atoi(text)
		isNumber := err == nil && n >= 0
		isUUID := strings.HasPrefix(text, "GPU-") || strings.HasPrefix(text, "MIG-")
		isRepeated := slices.Contains(numbers[:i], text)
		if (!isNumber && !isUUID) || isRepeated {
			return nil, fmt.Errorf("devices: GPU %q: expected each GPU's number once, as in cuda:0,1", text)
		}
	}

	list := strings.Join(numbers, ",")
	return []Device{{Name: "cuda:" + list, Backend: backend.CUDA, Env: []string{visibleGPUs + "=" + list}}}, nil
}
