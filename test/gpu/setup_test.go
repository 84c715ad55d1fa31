package gpu

import (
	"cmp"
	"regexp"
	"strings"
	"testing"

	"carillon/job/tasks"
)

// setups are machines on which the first run has failed for users of JAX and other frameworks. The comments name
// public bug reports. Rows without one are variations of those cases.
var setups = []struct {
	name  string
	gpus  string
	env   []string
	flags []string

	trains bool
	want   string // pattern for the output if the job trains, and otherwise for its last line
	short  bool   // whether the case runs with -short
}{
	{
		name: "a desktop", // jax-ml/jax#15361
		env:  []string{"CUDAEMU_TAKEN_MIB=1170"}, trains: true, short: true,
		want: `device 0: 22 GB of its 24 GB are free; other programs and CUDA's context hold 1.4 GB`,
	},
	{
		name: "another job with most of the memory",
		env:  []string{"CUDAEMU_TAKEN_MIB=21500"}, flags: []string{"--verbose"}, trains: true,
		want: `(?s)other programs and CUDA's context hold 23 GB.*which has 56\d MB`,
	},
	{
		name: "another job with nearly all memory",
		env:  []string{"CUDAEMU_TAKEN_MIB=22281"}, short: true,
		want: `only 21 MB of its 24 GB are free; other programs .* hold 24 GB; end the programs that nvidia-smi lists`,
	},
	{
		name: "no memory for a context",
		env:  []string{"CUDAEMU_TAKEN_MIB=22401"},
		want: `CUDA_ERROR_OUT_OF_MEMORY; too little of the GPU's memory is free; end the programs`,
	},
	{
		name: "another job on the first of two GPUs",
		gpus: "l4,l4", env: []string{"CUDAEMU_TAKEN_MIB=22000,0"}, trains: true,
		want: `1 x NVIDIA L4.*device 0 is not used: only`,
	},
	{
		name: "three nodes, and memory for one",
		env:  []string{"CUDAEMU_TAKEN_MIB=21500"}, flags: []string{"--nodes=3"},
		want: `3 nodes on this machine; use fewer, because each further process needs 1.5 GB`,
	},
	{
		name: "JAX's variable for unified memory",
		env:  []string{"TF_FORCE_UNIFIED_MEMORY=1"}, trains: true,
		want: `1 x NVIDIA L4`,
	},
	{
		name: "an old driver", // jax-ml/jax#5723
		env:  []string{"CUDAEMU_DRIVER=535.104.05"}, short: true,
		want: `NVIDIA's driver is 535.104.05; CUDA 13 needs driver 580 or later. Upgrade it`,
	},
	{
		name: "an old driver, and no nvidia-smi",
		env:  []string{"CUDAEMU_DRIVER=535.104.05", "CUDAEMU_NO_SMI=1"},
		want: `NVIDIA's driver supports CUDA 12.2; CUDA 13 needs driver 580 or later. Upgrade it`,
	},
	{
		name: "libcuda of another driver", // jax-ml/jax#3568
		env:  []string{"CUDAEMU_INIT_ERROR=803"},
		want: `CUDA_ERROR_SYSTEM_DRIVER_MISMATCH; libcuda and the kernel module have different versions; .* reboot`,
	},
	{
		name: "a container without nvidia-smi", // mmartial/ComfyUI-Nvidia-Docker#57
		env:  []string{"CUDAEMU_NO_SMI=1", "CUDAEMU_TAKEN_MIB=3000"}, trains: true,
		want: `other programs and CUDA's context hold 3.3 GB`,
	},
	{
		name: "a container without the driver's libraries", // jax-ml/jax#6775
		env:  []string{"CUDAEMU_NO_SMI=1", "CUDAEMU_NO_LIBCUDA=1"}, short: true,
		want: `libcuda.so.1: cannot open shared object file.*start a container with --gpus all`,
	},
	{
		name: "the toolkit's stub of libcuda", // numba/numba#8985
		env:  []string{"CUDAEMU_INIT_ERROR=34"},
		want: `CUDA_ERROR_STUB_LIBRARY; .* remove its directory stubs from LD_LIBRARY_PATH`,
	},
	{
		name: "a MIG instance", // jax-ml/jax#15843
		gpus: "a100", env: []string{"CUDAEMU_MIG=1"}, trains: true,
		want: `1 x NVIDIA A100-SXM4-80GB MIG 1g.10gb.* of its 10 GB are free`,
	},
	{
		name: "two models of GPU", // jax-ml/jax#2721
		gpus: "t4,l4", env: []string{"CUDA_DEVICE_ORDER=PCI_BUS_ID"}, trains: true,
		want: `1 x NVIDIA L4.*device 0 is not used: its model is Tesla T4`,
	},
	{
		name: "an old GPU beside a new one", // jax-ml/jax#1325
		gpus: "p100,l4", trains: true,
		want: `1 x NVIDIA L4.*device 1 is not used: the Tesla P100.* has compute capability 6.0`,
	},
	{
		name: "an old GPU", // jax-ml/jax#993
		gpus: "p100",
		want: `has compute capability 6.0; CUDA 13 needs 7.5 or later`,
	},
	{
		name: "exclusive mode",
		env:  []string{"CUDAEMU_EXCLUSIVE=1"}, trains: true,
		want: `1 x NVIDIA L4`,
	},
	{
		name: "exclusive mode, and another process", // NVIDIA/DIGITS#2005
		env:  []string{"CUDAEMU_EXCLUSIVE=1", "CUDAEMU_TAKEN_MIB=500"},
		want: `CUDA_ERROR_DEVICE_UNAVAILABLE; the GPU's compute mode allows one process.*--compute-mode=DEFAULT`,
	},
	{
		name: "exclusive mode, and two nodes",
		env:  []string{"CUDAEMU_EXCLUSIVE=1"}, flags: []string{"--nodes=2"},
		want: `2 nodes on this machine; use fewer, because its GPU's compute mode allows one process`,
	},
	{
		name: "a display's watchdog",
		env:  []string{"CUDAEMU_WATCHDOG=1"}, trains: true,
		want: `device 0 drives a display`,
	},
	{
		name: "a kernel that the watchdog ends", // numba/numba#9381
		env:  []string{"CUDAEMU_WATCHDOG=250"},
		want: `CUDA_ERROR_LAUNCH_TIMEOUT.*the watchdog of the display has ended a kernel; use a smaller micro_batch_size`,
	},
	{
		name: "a machine that was suspended", // gbionics/jaxsim#50
		env:  []string{"CUDAEMU_INIT_ERROR=999"},
		want: `CUDA_ERROR_UNKNOWN; .*modprobe -r nvidia_uvm`,
	},
	{
		name: "no Fabric Manager", // jax-ml/jax#24866
		gpus: "h100,h100", env: []string{"CUDAEMU_INIT_ERROR=802"},
		want: `CUDA_ERROR_SYSTEM_NOT_READY; .*nvidia-fabricmanager`,
	},
	{
		name: "a GPU that does not exist",
		env:  []string{"CUDA_VISIBLE_DEVICES=3"},
		want: `CUDA_ERROR_NO_DEVICE; check that CUDA_VISIBLE_DEVICES names a GPU`,
	},
}

// On each of these machines, a job either trains or ends with one error that says how to fix it.
func TestSetups(t *testing.T) {
	begin(t)
	needEmulator(t)
	j := newJob(t, tiny("llama"), tasks.CausalLM)

	for _, tt := range setups {
		t.Run(tt.name, func(t *testing.T) {
			if !tt.short {
				notInShort(t)
			}
			begin(t)

			_, output, err := newMachine(t, cmp.Or(tt.gpus, "l4"), tt.env...).tryToTrain(j, tt.flags...)
			if (err == nil) != tt.trains {
				t.Fatalf("error %v; want that it trains: %t\n%s", err, tt.trains, output)
			}

			text := output
			if !tt.trains {
				text = lastLine(output)
				t.Log(text)
			}
			if !regexp.MustCompile(tt.want).MatchString(text) {
				t.Errorf("no match for %q:\n%s", tt.want, output)
			}
		})
	}
}

func lastLine(text string) string {
	text = strings.TrimSpace(text)
	return text[strings.LastIndexByte(text, '\n')+1:]
}
