package backend

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const (
	t4   = "Tesla T4, 7.5, 15360, 580.65.06, GPU-aa11\n"
	v100 = "Tesla V100-SXM2-16GB, 7.0, 16384, 580.65.06, GPU-bb22\n"
	h100 = "NVIDIA H100 80GB HBM3, 9.0, 81559, 580.65.06, GPU-cc33\n"
)

func writeFile(t *testing.T, path, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o755); err != nil {
		t.Fatal(err)
	}
}

func TestAnOldDriverOrGPUIsNamedBeforeAnyDownload(t *testing.T) {
	const offline = "offline mode is on" // it would download
	for _, tt := range []struct{ module, smi, want string }{
		{"570.158.01", "", "NVIDIA's driver is 570.158.01; CUDA 13 needs driver 580 or later"},
		{"", strings.Replace(t4, "580", "550", 1), "NVIDIA's driver is 550.65.06"},
		{"580.65.06", v100, "the Tesla V100-SXM2-16GB has compute capability 7.0; CUDA 13 needs 7.5 or later"},
		{"580.65.06", t4 + h100, offline},
		{"", "NVIDIA GB10, [N/A], [N/A], 580.65.06, GPU-1\n", offline},
		{"", "No devices were found\n", offline},
		{"470.82.01", "Field compute_cap is not a valid field to query.'; exit 2; '", "NVIDIA's driver is 470.82.01"},
		{"580.65.06", "Failed to initialize NVML: Driver/library version mismatch'; exit 18; '", "does not work: nvidia-smi"},
	} {
		root := t.TempDir()
		writeFile(t, filepath.Join(root, "dev/nvidia0"), "")
		writeFile(t, filepath.Join(root, "sys/module/nvidia/version"), tt.module)
		writeFile(t, filepath.Join(root, "bin/nvidia-smi"), "#!/bin/sh\nprintf %s '"+tt.smi+"'")
		t.Setenv("PATH", filepath.Join(root, "bin"))
		_, err := Options{Name: CUDA, Offline: true, CacheDir: root, root: root}.install(t.Context(), cuda, cuda.bundle)
		if err == nil || !strings.Contains(err.Error(), tt.want) && !strings.Contains(err.Error(), "can be fetched for linux/amd64") {
			t.Errorf("driver %q, GPUs %q: error %v, want %q", tt.module, tt.smi, err, tt.want)
		}
	}
}

func TestEveryGPUKeepsItsReserve(t *testing.T) {
	for gpus, want := range map[string]string{t4: "0.907", h100: "0.982", h100 + t4: "0.907", "": "0.850"} {
		if got := cudaOptions(parseGPUs(gpus), true); got != ",preallocate=true,memory_fraction="+want {
			t.Errorf("%q: options %s, want the fraction %s", gpus, got, want)
		}
	}
}

func TestOnlyVisibleGPUsCount(t *testing.T) {
	for _, tt := range []struct{ list, order, want string }{
		{"", "", "GPU-bb22 GPU-cc33"}, {"0", "", "GPU-cc33"}, {"0", "PCI_BUS_ID", "GPU-bb22"},
		{"GPU-bb", "", "GPU-bb22"}, {"MIG-cc", "", ""},
	} {
		var got []string
		for _, g := range visibleOf(parseGPUs(v100+h100), tt.list, tt.order) {
			got = append(got, g.UUID)
		}
		if strings.Join(got, " ") != tt.want {
			t.Errorf("%+v: %q", tt, got)
		}
	}
}

func FuzzParseGPUs(f *testing.F) {
	f.Add(t4 + h100)
	f.Fuzz(func(t *testing.T, text string) {
		if got := cudaOptions(parseGPUs(text), false); !strings.Contains(got, "fraction=0.") && !strings.HasSuffix(got, "=1.000") {
			t.Errorf("options %s", got)
		}
	})
}
