package xlaplugin

import (
	"fmt"
	"slices"
	"strings"
)

// A Bundle is an XLA plugin and the libraries that it needs. Its files come from one or more Python wheels, and are
// installed in pip's layout so that the libraries find one another.
type Bundle struct {
	name        string // directory name in the cache, including the version
	platform    string // the wheels' GOOS/GOARCH
	description string // description for messages
	notice      string // printed after the installation, or ""
	wheels      []wheel
	keep        []string // patterns of the files to unpack
	plugin      string   // path of the plugin's library, which is in the first wheel

	libraryOnly bool // whether to install only the library, instead of a directory tree
}

// Name returns the bundle's name, with its version.
func (b Bundle) Name() string { return b.name }

// Requirement returns the plugin's own wheel as pip names it, such as xla-cpu-pjrt==0.0.1.
func (b Bundle) Requirement() string { return b.wheels[0].requirement() }

// AsyncOffset returns the byte offset of xla::PjRtCpuClient::asynchronous_ in the pinned library, or 0 if it is
// not known. The backend clears that flag so that programs run on the calling thread. The plugin's C API has no option
// for it, so it is written directly in memory. backend/UPGRADING.md says how to update the offset.
func (b Bundle) AsyncOffset() int { return b.wheels[0].asyncOffset }

// Size returns how many bytes are fetched.
func (b Bundle) Size() (n int64) {
	for _, w := range b.wheels {
		n += w.size
	}
	return n
}

// cpuWheels maps each platform to the wheel with XLA's CPU plugin. The version is pinned, because a different
// version may compute different bits.
var cpuWheels = map[string]wheel{
	"linux/amd64": {
		pkg: "xla-cpu-pjrt", version: "0.0.1", description: "XLA's CPU plugin",
		name:        "xla_cpu_pjrt-0.0.1-py3-none-manylinux_2_27_x86_64.whl",
		sha256:      "55837b6b7b47daa717f2d9a5a03563ea0ceaa338d06a81a1e2d3f060d960decc",
		size:        63461052,
		librarySize: 259284552,
		libraryXXH3: "f69a7657990c11f9510d69f0f4fd5f9f",
		asyncOffset: 464,
	},
	"linux/arm64": {
		pkg: "xla-cpu-pjrt", version: "0.0.1", description: "XLA's CPU plugin",
		name:        "xla_cpu_pjrt-0.0.1-py3-none-manylinux_2_27_aarch64.whl",
		sha256:      "8f613be6e891858f40d64f9799319502fff42689661944fc18a6ffd8210b30c9",
		size:        49514947,
		librarySize: 200328224,
		libraryXXH3: "d1013bd1e4140ed73db863c601af529e",
		asyncOffset: 464,
	},
}

// CPU returns the bundle with XLA's CPU plugin, or an error for an unsupported platform.
func CPU(goos, goarch string) (Bundle, error) {
	platform := goos + "/" + goarch
	w, ok := cpuWheels[platform]
	if !ok {
		return Bundle{}, fmt.Errorf("XLA's CPU plugin exists for linux on amd64 and arm64, not for %s on %s", goos, goarch)
	}

	const library = "xla_plugins/xla_cpu_pjrt/xla_cpu_pjrt.so"
	return Bundle{
		name:        strings.TrimSuffix(w.name, ".whl"),
		platform:    platform,
		description: w.description,
		wheels:      []wheel{w},
		keep:        []string{library},
		plugin:      library,
		libraryOnly: true,
	}, nil
}

// These are the oldest driver and GPU that CUDA 13, and thus the CUDA plugin, supports.
const (
	MinCUDADriver        = 580
	MinComputeCapability = 7.5
)

// CUDA is the bundle for NVIDIA GPUs. It contains JAX's build of the plugin, which go-xla's own installer uses too,
// and NVIDIA's libraries in the versions that we tested (docs/reference/backends.md).
var CUDA = Bundle{
	name:        "cuda13-0.11.2",
	platform:    "linux/amd64",
	description: "XLA's CUDA plugin",
	notice:      "NVIDIA's libraries come under NVIDIA's licences, which are installed beside them",
	plugin:      "jax_plugins/xla_cuda13/xla_cuda_plugin.so",
	keep: []string{
		"jax_plugins/xla_cuda13/*.so", "nvidia/*/lib/lib*.so*", "nvidia/cu13/bin/ptxas", "nvidia/cu13/bin/nvlink",
		"nvidia/cu13/nvvm/libdevice/*", "*.dist-info/licenses/*",
	},
	wheels: []wheel{
		{
			pkg: "jax-cuda13-pjrt", version: "0.11.2", description: "XLA's CUDA plugin",
			name:   "jax_cuda13_pjrt-0.11.2-py3-none-manylinux_2_27_x86_64.whl",
			sha256: "e5ff589d43064913bb74027682d89639c7ea48f9f81c2bae6fc75117e913f93e", size: 134162640,
			librarySize: 411465856, libraryXXH3: "f3cb1b127739942723dd6b88492582d4",
		},
		{
			pkg: "nvidia-cublas", version: "13.1.0.3", description: "NVIDIA's cublas",
			name:   "nvidia_cublas-13.1.0.3-py3-none-manylinux_2_27_x86_64.whl",
			sha256: "ee8722c1f0145ab246bccb9e452153b5e0515fd094c3678df50b2a0888b8b171", size: 423133236,
		},
		{
			pkg: "nvidia-cuda-cupti", version: "13.0.85", description: "NVIDIA's cuda-cupti",
			name:   "nvidia_cuda_cupti-13.0.85-py3-none-manylinux_2_25_x86_64.whl",
			sha256: "4eb01c08e859bf924d222250d2e8f8b8ff6d3db4721288cf35d14252a4d933c8", size: 10715597,
		},
		{
			pkg: "nvidia-cuda-nvcc", version: "13.0.88", description: "NVIDIA's cuda-nvcc",
			name:   "nvidia_cuda_nvcc-13.0.88-py3-none-manylinux2014_x86_64.manylinux_2_17_x86_64.whl",
			sha256: "56fe502eb77625a12f25172caa3cdddb4e4c8ba2c8c17dba44b164761b380f03", size: 37384532,
		},
		{
			pkg: "nvidia-cuda-nvrtc", version: "13.0.88", description: "NVIDIA's cuda-nvrtc",
			name:   "nvidia_cuda_nvrtc-13.0.88-py3-none-manylinux2010_x86_64.manylinux_2_12_x86_64.whl",
			sha256: "ad9b6d2ead2435f11cbb6868809d2adeeee302e9bb94bcf0539c7a40d80e8575", size: 90215200,
		},
		{
			pkg: "nvidia-cuda-runtime", version: "13.0.96", description: "NVIDIA's cuda-runtime",
			name:   "nvidia_cuda_runtime-13.0.96-py3-none-manylinux2014_x86_64.manylinux_2_17_x86_64.whl",
			sha256: "7f82250d7782aa23b6cfe765ecc7db554bd3c2870c43f3d1821f1d18aebf0548", size: 2243632,
		},
		{
			pkg: "nvidia-cudnn-cu13", version: "9.19.0.56", description: "NVIDIA's cudnn",
			name:   "nvidia_cudnn_cu13-9.19.0.56-py3-none-manylinux_2_27_x86_64.whl",
			sha256: "d20e1734305e9d68889a96e3f35094d733ff1f83932ebe462753973e53a572bf", size: 366066321,
		},
		{
			pkg: "nvidia-cufft", version: "12.0.0.61", description: "NVIDIA's cufft",
			name:   "nvidia_cufft-12.0.0.61-py3-none-manylinux2014_x86_64.manylinux_2_17_x86_64.whl",
			sha256: "6c44f692dce8fd5ffd3e3df134b6cdb9c2f72d99cf40b62c32dde45eea9ddad3", size: 214085489,
		},
		{
			pkg: "nvidia-cusolver", version: "12.0.4.66", description: "NVIDIA's cusolver",
			name:   "nvidia_cusolver-12.0.4.66-py3-none-manylinux_2_27_x86_64.whl",
			sha256: "0a759da5dea5c0ea10fd307de75cdeb59e7ea4fcb8add0924859b944babf1112", size: 200941980,
		},
		{
			pkg: "nvidia-cusparse", version: "12.6.3.3", description: "NVIDIA's cusparse",
			name:   "nvidia_cusparse-12.6.3.3-py3-none-manylinux2014_x86_64.manylinux_2_17_x86_64.whl",
			sha256: "2b3c89c88d01ee0e477cb7f82ef60a11a4bcd57b6b87c33f789350b59759360b", size: 145942937,
		},
		{
			pkg: "nvidia-nccl-cu13", version: "2.28.9", description: "NVIDIA's nccl",
			name:   "nvidia_nccl_cu13-2.28.9-py3-none-manylinux_2_18_x86_64.whl",
			sha256: "e4553a30f34195f3fa1da02a6da3d6337d28f2003943aa0a3d247bbc25fefc42", size: 196493177,
		},
		{
			pkg: "nvidia-nvjitlink", version: "13.0.88", description: "NVIDIA's nvjitlink",
			name:   "nvidia_nvjitlink-13.0.88-py3-none-manylinux2010_x86_64.manylinux_2_12_x86_64.whl",
			sha256: "13a74f429e23b921c1109976abefacc69835f2f433ebd323d3946e11d804e47b", size: 40713933,
		},
		{
			pkg: "nvidia-nvshmem-cu13", version: "3.4.5", description: "NVIDIA's nvshmem",
			name:   "nvidia_nvshmem_cu13-3.4.5-py3-none-manylinux2014_x86_64.manylinux_2_17_x86_64.whl",
			sha256: "290f0a2ee94c9f3687a02502f3b9299a9f9fe826e6d0287ee18482e78d495b80", size: 60412546,
		},
		{
			pkg: "nvidia-nvvm", version: "13.0.88", description: "NVIDIA's nvvm",
			name:   "nvidia_nvvm-13.0.88-py3-none-manylinux2010_x86_64.manylinux_2_12_x86_64.whl",
			sha256: "c5f41ffeb6466944a026dfa5317d7d85355c119bbec279205d22f1869d1054e0", size: 61601415,
		},
	},
}

// TPU is the bundle for TPUs, whose plugin is a single library. It is untested on a real TPU.
var TPU = Bundle{
	name:        "tpu-0.0.51",
	platform:    "linux/amd64",
	description: "XLA's TPU plugin",
	plugin:      "libtpu/libtpu.so",
	keep:        []string{"libtpu/libtpu.so", "libtpu/LICENSE", "libtpu/*THIRD_PARTY_NOTICES.txt"},
	wheels: []wheel{
		{
			pkg: "libtpu", version: "0.0.51", description: "XLA's TPU plugin",
			name:   "libtpu-0.0.51-cp312-cp312-manylinux_2_31_x86_64.whl",
			sha256: "aeb662a3174a89fd9a94ac64c965a72f43c65436f5546abbcb8968c9d9552631", size: 204805132,
			librarySize: 574812664, libraryXXH3: "0695e65db5fa3ee8edd70a52beb9baa8",
		},
	},
}

// CUDACompiler is the part of the CUDA bundle that is needed to compile programs on a machine without a GPU.
var CUDACompiler = func() Bundle {
	b := CUDA
	b.name += "-compiler"
	b.wheels = slices.DeleteFunc(slices.Clone(CUDA.wheels), func(w wheel) bool {
		return !slices.Contains([]string{"jax-cuda13-pjrt", "nvidia-cuda-nvcc", "nvidia-nvvm"}, w.pkg)
	})
	return b
}()
