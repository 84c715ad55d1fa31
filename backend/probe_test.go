package backend

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"carillon/internal/flash"
)

// TestMain makes this program hang if the variable is set.
func TestAProbeThatHangsIsEnded(t *testing.T) {
	t.Setenv("CARILLON_TEST_FAULT", "hang")
	process := probeProcess{command: []string{os.Args[0], "--backend", "cuda:none"}, timeout: 200 * time.Millisecond}
	_, err := process.run(t.Context())
	wantError(t, err, "its test took longer than 200ms")
}

func TestAProbeIsGivenUpWithItsContext(t *testing.T) {
	t.Setenv("CARILLON_TEST_FAULT", "hang")
	ctx, cancel := context.WithCancel(t.Context())
	time.AfterFunc(50*time.Millisecond, cancel)

	process := probeProcess{command: []string{os.Args[0], "--backend", "cuda:none"}, timeout: time.Minute}
	_, err := process.run(ctx)
	wantError(t, err, "context canceled")
}

func TestFlashAttentionIsUsedOnlyIfItPasses(t *testing.T) {
	// The last argument is the set of kernels. The process crashes if that has a broken one, or equals FLAKY.
	const prober = `for kernels; do :; done
	case "$*" in
		*--flash-kernels*) [ $((kernels & BROKEN)) = 0 -a $kernels != $FLAKY ] && echo {} || { echo other bits >&2; exit 3; } ;;
		*) echo "{\"passed\": [0], \"device\": \"$DEVICE\"}" ;;
	esac`

	try := Options{TryFlashAttention: true}
	need := Options{FlashAttention: true}

	for name, tt := range map[string]struct {
		options                Options
		device                 string
		broken, flaky, want    flash.Kernels
		wantFailure, wantError bool
	}{
		"a good device":      {options: try, device: "NVIDIA L4", want: flash.Usual},
		"wide heads":         {options: try, device: "NVIDIA H100", want: flash.All},
		"no test":            {device: "NVIDIA L4"},
		"no bf16":            {options: try, device: "Tesla T4", broken: flash.All},
		"a bad device":       {options: try, device: "NVIDIA L4", broken: flash.All, wantFailure: true},
		"one bad kernel":     {options: try, device: "NVIDIA L4", broken: flash.Plain, want: flash.Windowed, wantFailure: true},
		"it fails only once": {options: try, device: "NVIDIA L4", flaky: flash.Usual, wantFailure: true},
		"needed":             {options: need, device: "NVIDIA L4", broken: flash.All, wantError: true},
		"needed, one bad":    {options: need, device: "NVIDIA L4", broken: flash.Windowed, want: flash.Plain, wantFailure: true},
	} {
		t.Run(name, func(t *testing.T) {
			o := tt.options
			o.Prober = []string{"sh", "-c", prober, "prober"}
			o.ProberEnv = []string{fmt.Sprint("BROKEN=", tt.broken), fmt.Sprint("FLAKY=", tt.flaky), "DEVICE=" + tt.device}

			r, err := o.Test(t.Context(), CUDA)
			if tt.wantError {
				wantError(t, err, "other bits; set flash_attention: false")
				return
			}

			if err != nil || r.FlashKernels != tt.want || strings.Contains(r.FlashFailure, "other bits") != tt.wantFailure {
				t.Errorf("got %+v, %v; want the kernels %b, and a failure: %t", r, err, tt.want, tt.wantFailure)
			}
		})
	}
}

func TestTheWidestHeadsOfFlashAttention(t *testing.T) {
	for device, want := range map[string]flash.Kernels{
		"Tesla T4":                0,
		"NVIDIA A100-SXM4-80GB":   flash.Usual,
		"NVIDIA GeForce RTX 5090": flash.Usual,
		"NVIDIA H100 80GB HBM3":   flash.All,
		"NVIDIA B200":             flash.All,
	} {
		if got := (Choice{Kind: CUDA, Device: device}).NominalFlashKernels(); got != want {
			t.Errorf("%s: %d, want %d", device, got, want)
		}
	}
}

func TestTheLineThatTellsMostIsFound(t *testing.T) {
	for said, want := range map[string]string{
		"":              "",
		"\n \n":         "",
		"first\nlast\n": ": last",
		"I0000 starts\nF0000 00:00 Unknown flag in XLA_FLAGS: --x\nSIGABRT: abort\nPC=0x1": ": F0000 00:00 Unknown flag in XLA_FLAGS: --x",
		"SIGSEGV: segmentation violation\n\nr15 0x0":                                       ": SIGSEGV: segmentation violation",
		"fatal error: out of memory\n\tmore":                                               ": fatal error: out of memory",
	} {
		if got := crashLine([]byte(said)); got != want {
			t.Errorf("of %q: %q, want %q", said, got, want)
		}
	}
}

func TestProbeOutputsAreCompared(t *testing.T) {
	outputs := func(change func([]probeOutput)) []probeOutput {
		p := []probeOutput{{"loss", 1e-5, []float32{2}}, {"rows", 1e-5, []float32{-4, 1, 0}}, {"halves", 1e-2, []float32{1, 2}}}
		change(p)
		return p
	}
	same := func([]probeOutput) {}

	for name, tt := range map[string]struct {
		first, second func([]probeOutput)
		err           string
	}{
		"right": {same, same, ""},
		"as near as allowed": {
			func(p []probeOutput) { p[1].values[1] = 1.00003; p[2].values[0] = 1.01 },
			func(p []probeOutput) { p[1].values[1] = 1.00003; p[2].values[0] = 1.01 }, "",
		},
		"wrong": {
			func(p []probeOutput) { p[1].values[2] = 8e-4 }, same,
			"its results are wrong: rows is off by 2e-04 of its largest value, more than 1e-05",
		},
		"not a number":   {func(p []probeOutput) { p[0].values[0] = float32(math.NaN()) }, same, "loss is off by NaN"},
		"infinite":       {func(p []probeOutput) { p[2].values[0] = float32(math.Inf(1)) }, same, "halves is off by +Inf"},
		"short":          {func(p []probeOutput) { p[1].values = p[1].values[:2] }, same, "rows is off by +Inf"},
		"never the same": {same, func(p []probeOutput) { p[1].values[0] = -4.000001 }, "its bits differ from run to run"},
	} {
		t.Run(name, func(t *testing.T) {
			worst, err := compareOutputs([][]probeOutput{outputs(tt.first), outputs(tt.second)}, outputs(same))
			if tt.err != "" {
				wantError(t, err, tt.err)
			} else if err != nil || worst > 1e-5 {
				t.Errorf("worst %g, %v", worst, err)
			}
		})
	}
}

func TestATPUMayApproximateFunctionsButNotMatmuls(t *testing.T) {
	withError := func(isOff func(name string) bool) []probeOutput {
		outputs := probeOutputs()
		for i, output := range outputs {
			outputs[i].values = []float32{1}
			if isOff(output.name) {
				outputs[i].values[0] += 5e-4
			}
		}
		return outputs
	}
	want := withError(func(string) bool { return false })

	healthy := withError(func(name string) bool { return name != bareProduct })
	_, err := compareOutputs([][]probeOutput{healthy}, want)
	wantError(t, err, "loss is off by 5e-04")

	allowApproximations(healthy)
	if _, err := compareOutputs([][]probeOutput{healthy}, want); err != nil {
		t.Error(err)
	}

	rounding := withError(func(string) bool { return true })
	allowApproximations(rounding)
	_, err = compareOutputs([][]probeOutput{rounding}, want)
	wantError(t, err, "the product of float32 is off by 5e-04")
}

func TestDevicesAreSeen(t *testing.T) {
	for name, tt := range map[string]struct {
		files     map[string]string
		env       string
		cuda, tpu bool
	}{
		"nothing":             {},
		"a GPU":               {files: map[string]string{"dev/nvidia0": ""}, cuda: true},
		"a driver, no GPU":    {files: map[string]string{"dev/nvidiactl": ""}},
		"a GPU under Windows": {files: map[string]string{"dev/dxg": ""}, cuda: true},
		"a hidden GPU":        {files: map[string]string{"dev/nvidia0": ""}, env: "CUDA_VISIBLE_DEVICES=-1"},
		"one GPU of two":      {files: map[string]string{"dev/nvidia1": ""}, env: "CUDA_VISIBLE_DEVICES=1", cuda: true},
		"a TPU": {
			files: map[string]string{
				"sys/bus/pci/devices/0000:00:05.0/vendor": "0x1ae0\n", "sys/bus/pci/devices/0000:00:05.0/device": "0x0063\n",
			}, tpu: true,
		},
		"Google's network": {
			files: map[string]string{
				"sys/bus/pci/devices/0000:00:04.0/vendor": "0x1ae0\n", "sys/bus/pci/devices/0000:00:04.0/device": "0x0042\n",
			},
		},
		"another's device": {
			files: map[string]string{
				"sys/bus/pci/devices/0000:00:04.0/vendor": "0x8086\n", "sys/bus/pci/devices/0000:00:04.0/device": "0x0063\n",
			},
		},
		"a TPU's image": {env: "TPU_NAME=local", tpu: true},
	} {
		t.Run(name, func(t *testing.T) {
			root := t.TempDir()
			for file, content := range tt.files {
				put(t, filepath.Join(root, file), []byte(content))
			}
			if name, value, ok := strings.Cut(tt.env, "="); ok {
				t.Setenv(name, value)
			}

			if got := cuda.present(root); got != tt.cuda {
				t.Errorf("a GPU is there: %v, want %v", got, tt.cuda)
			}
			if got := tpu.present(root); got != tt.tpu {
				t.Errorf("a TPU is there: %v, want %v", got, tt.tpu)
			}
		})
	}
}

func TestPluginsAreLookedForWhereGoXLADoes(t *testing.T) {
	env := map[string]string{"HOME": "/home/x", "LD_LIBRARY_PATH": "/a:/b"}
	get := func(name string) string { return env[name] }
	if got := strings.Join(pluginDirs(get), " "); got != "/home/x/.local/lib/go-xla /usr/local/lib/go-xla /a /b" {
		t.Errorf("places are %s", got)
	}

	env["PJRT_PLUGIN_LIBRARY_PATH"] = "/c:/d"
	if got := strings.Join(pluginDirs(get), " "); got != "/c /d" {
		t.Errorf("places are %s", got)
	}

	dir := t.TempDir()
	want := filepath.Join(dir, "nvidia/pjrt_c_api_cuda_plugin.so")
	put(t, want, nil)
	if got := installedPlugin(cuda, []string{"", "relative", "/nowhere", dir}); got != want {
		t.Errorf("found %q, want %q", got, want)
	}
	if got := installedPlugin(tpu, []string{dir}); got != "" {
		t.Errorf("found %q for a TPU", got)
	}
}

// XLA aborts on a flag that it does not know, and the user's own plugin may be older than the pinned one.
func TestAnOlderPluginGetsOnlyTheFlagsThatItKnows(t *testing.T) {
	plugin := filepath.Join(t.TempDir(), "plugin.so")
	put(t, plugin, []byte("\x00xla_gpu_enable_pdl\x00xla_gpu_enable_allocator_spatial_partitioning_of_another_kind\x00"))

	want := setting{name: "XLA_FLAGS", value: formatFlags(cudaFlags) + " --xla_gpu_enable_pdl=false"}
	if got := cuda.settings(4, plugin, nil); !slices.Contains(got, want) {
		t.Errorf("the settings are %v, want %v", got, want)
	}
}

// XLA_FLAGS is set once, and names NVIDIA's compiler that came with the plugin.
func TestADevicesEnvironment(t *testing.T) {
	dir := t.TempDir()
	plugin := filepath.Join(dir, "jax_plugins/xla_cuda13/xla_cuda_plugin.so")
	put(t, plugin, nil)
	value := func(d accelerator, name string) (values []string) {
		for _, s := range d.settings(4, plugin, []string{"XLA_FLAGS=--x", "DNNL_VERBOSE=1"}) {
			if s.name == name {
				values = append(values, s.value)
			}
		}
		return values
	}

	want := formatFlags(slices.Concat(cudaFlags, recentCUDAFlags))
	if got := value(cuda, "XLA_FLAGS"); !slices.Equal(got, []string{want}) {
		t.Errorf("XLA_FLAGS is %q, want %q", got, want)
	}

	put(t, filepath.Join(dir, "nvidia/cu13/lib/libcudart.so.13"), nil)
	put(t, filepath.Join(dir, "nvidia/cu13/nvvm/libdevice/libdevice.10.bc"), nil)
	want += " --xla_gpu_cuda_data_dir=" + filepath.Join(dir, "nvidia/cu13")
	if got := value(cuda, "XLA_FLAGS"); !slices.Equal(got, []string{want}) {
		t.Errorf("XLA_FLAGS is %q, want %q", got, want)
	}

	if got := value(tpu, "XLA_FLAGS"); !slices.Equal(got, []string{""}) {
		t.Errorf("a TPU's XLA_FLAGS is %q, want none", got)
	}
	if got := value(cuda, "NVIDIA_TF32_OVERRIDE"); !slices.Equal(got, []string{"0"}) {
		t.Errorf("NVIDIA_TF32_OVERRIDE is %q, want 0", got)
	}
}

func TestEveryFlagHasAReason(t *testing.T) {
	docs, err := os.ReadFile("FLAGS.md")
	if err != nil {
		t.Fatal(err)
	}

	for _, d := range accelerators {
		for _, f := range d.flags {
			if f.reason == "" || !strings.Contains(string(docs), "| `--"+f.name+"` | "+cmp.Or(f.value, "empty")+" |") {
				t.Errorf("%+v has no reason, or FLAGS.md has no such line", f)
			}
		}
	}
}

func put(t *testing.T, path string, content []byte) {
	t.Helper()
	err := os.MkdirAll(filepath.Dir(path), 0o755)
	if err := errors.Join(err, os.WriteFile(path, content, 0o644)); err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err error, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if err == nil || !strings.Contains(err.Error(), text) {
			t.Errorf("err = %v, want %q in it", err, text)
		}
	}
}
