package nvidia

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const (
	t4Line   = "Tesla T4, 7.5, 15360, 580.65.06\n"
	v100Line = "Tesla V100-SXM2-16GB, 7.0, 16384, 580.65.06\n"
	h100Line = "NVIDIA H100 80GB HBM3, 9.0, 81559, 580.65.06\n"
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

// matches reports whether err contains want. An empty want matches only nil.
func matches(err error, want string) bool {
	if err == nil {
		return want == ""
	}
	return want != "" && strings.Contains(err.Error(), want)
}

func TestAnOldDriverOrGPUIsNamedWithoutAnyLibrary(t *testing.T) {
	for _, tt := range []struct{ module, smi, want string }{
		{"570.158.01", "", "NVIDIA's driver is 570.158.01; CUDA 13 needs driver 580 or later"},
		{"", strings.Replace(t4Line, "580", "550", 1), "NVIDIA's driver is 550.65.06"},
		{"580.65.06", v100Line, "the Tesla V100-SXM2-16GB has compute capability 7.0; CUDA 13 needs 7.5 or later"},
		{"580.65.06", t4Line + h100Line, ""},
		{"580.65.06", v100Line + h100Line, ""},
		{"", "NVIDIA GB10, [N/A], [N/A], 580.65.06\n", ""},
		{"", "No devices were found\n", ""},
		{"470.82.01", "Field compute_cap is not a valid field to query.'; exit 2; '", "NVIDIA's driver is 470.82.01"},
		{"580.65.06", "Failed to initialize NVML: Driver/library version mismatch'; exit 18; '", "does not work: nvidia-smi"},
	} {
		root := t.TempDir()
		writeFile(t, filepath.Join(root, "sys/module/nvidia/version"), tt.module)
		writeFile(t, filepath.Join(root, "bin/nvidia-smi"), "#!/bin/sh\nprintf %s '"+tt.smi+"'")
		t.Setenv("PATH", filepath.Join(root, "bin"))

		if err := Check(t.Context(), root); !matches(err, tt.want) {
			t.Errorf("driver %q, GPUs %q: error %v, want %q", tt.module, tt.smi, err, tt.want)
		}
	}
}

func FuzzParseList(f *testing.F) {
	f.Add(t4Line + h100Line)
	f.Fuzz(func(t *testing.T, text string) {
		for _, g := range parseList(text) {
			if g.Memory < 0 {
				t.Errorf("%+v has negative memory", g)
			}
		}
	})
}
