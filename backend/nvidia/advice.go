package nvidia

import (
	"fmt"
	"regexp"
	"strings"
)

const freeMemory = "end the programs that nvidia-smi lists, or choose another GPU with CUDA_VISIBLE_DEVICES"

// fixes maps error messages of the driver, the dynamic loader, NVIDIA's libraries and XLA to advice for the user.
// The first match wins, so list the message of a root cause before the messages that it can lead to.
var fixes = []struct {
	message *regexp.Regexp
	fix     string
}{
	{
		regexp.MustCompile(`libcuda\.so\.1: cannot open`),
		"install NVIDIA's driver; start a container with --gpus all, and with compute in NVIDIA_DRIVER_CAPABILITIES",
	},
	{regexp.MustCompile(`libz\.so\.1: cannot open`), "cuDNN needs zlib; install the package zlib1g or zlib"},
	{
		regexp.MustCompile(`CUDA_ERROR_STUB_LIBRARY`),
		"the CUDA toolkit's stub was loaded instead of the driver; remove its directory stubs from LD_LIBRARY_PATH",
	},
	{
		regexp.MustCompile(`CUDA_ERROR_(SYSTEM_DRIVER_MISMATCH|COMPAT_NOT_SUPPORTED_ON_DEVICE)`),
		"libcuda and the kernel module have different versions; after an upgrade of the driver, reboot, " +
			"and in a container remove /usr/local/cuda/compat from LD_LIBRARY_PATH",
	},
	{
		regexp.MustCompile(`CUDA_ERROR_SYSTEM_NOT_READY`),
		"a machine with NVSwitch needs the service nvidia-fabricmanager, in the version of the driver; install and start it",
	},
	{
		regexp.MustCompile(`CUDA_ERROR_NO_DEVICE`),
		"check that CUDA_VISIBLE_DEVICES names a GPU that nvidia-smi -L lists; a GPU in MIG mode needs an instance",
	},
	{
		regexp.MustCompile(`cuInit.*CUDA_ERROR_UNKNOWN`),
		"this is common after the machine was suspended; reboot, or run sudo modprobe -r nvidia_uvm && sudo modprobe nvidia_uvm",
	},
	{
		regexp.MustCompile(`CUDA_ERROR_DEVICE_UNAVAILABLE`),
		"the GPU's compute mode allows one process, and another has it. That may be Carillon's own, if it serves a model or has " +
			"evaluated an earlier run; run sudo nvidia-smi --compute-mode=DEFAULT, or one job per command",
	},
	{
		regexp.MustCompile(`CUDA_ERROR_LAUNCH_TIMEOUT`),
		"the watchdog of the display has ended a kernel; use a smaller micro_batch_size, or a GPU that drives no display",
	},
	{
		regexp.MustCompile(`CUDA_ERROR_ECC_UNCORRECTABLE`),
		"the GPU's memory is faulty; reset the GPU with sudo nvidia-smi --gpu-reset, and replace it if the error returns",
	},
	{
		regexp.MustCompile(`CUDA_ERROR_OUT_OF_MEMORY|_STATUS_\w*ALLOC(ATION)?_FAILED|resource allocation failed`),
		"too little of the GPU's memory is free; " + freeMemory,
	},
}

// WithFix appends advice to err. It returns err unchanged if no fix is known, or if err already contains it.
func WithFix(err error) error {
	for _, f := range fixes {
		if !f.message.MatchString(err.Error()) {
			continue
		}
		if strings.Contains(err.Error(), f.fix) {
			return err
		}
		return fmt.Errorf("%w; %s", err, f.fix)
	}
	return err
}
