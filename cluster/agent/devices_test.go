package agent

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// rootWith returns a new directory with the given files.
func rootWith(t *testing.T, files map[string]string) string {
	root := t.TempDir()
	for name, text := range files {
		path := filepath.Join(root, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	return root
}

func TestDevices(t *testing.T) {
	dev := rootWith(t, map[string]string{"dev/nvidia3": "", "dev/nvidiactl": ""}) // a container with its host's fourth GPU
	noDriver := rootWith(t, map[string]string{"sys/bus/pci/devices/1/vendor": "0x10de\n", "sys/bus/pci/devices/1/class": "0x030200\n"})
	none := t.TempDir()
	for _, tt := range []struct {
		text, dev, visible string // visible "-": not set
		want               []string
	}{
		{"all", dev, "-", []string{"cuda "}},
		{"cuda", dev, "3,GPU-ab", []string{"cuda "}},
		{"all", noDriver, "-", []string{"cuda "}},
		{"all", noDriver, "-1", []string{"cpu "}},
		{"fakegpu:4", dev, "-", []string{"fakegpu:4 "}},
		{"all", dev, "", []string{"cpu "}},
		{"all", none, "-", []string{"cpu "}},
		{"cuda:1", dev, "-", []string{"cuda:1 1"}},
		{"cpu:2", dev, "-", []string{"cpu:0 ", "cpu:1 "}},
		{"go", dev, "-", []string{"go:0 "}},
		{"tpu", dev, "-", []string{"tpu "}},
		{"cuda:0,0", dev, "-", nil},
		{"cuda:x", dev, "-", nil},
		{"cpu:0", dev, "-", nil},
		{"gpu", dev, "-", nil},
		{"", dev, "-", nil},
	} {
		t.Setenv(visibleGPUs, tt.visible) // Setenv restores the old value after the test, also if it is unset below.
		if tt.visible == "-" {
			os.Unsetenv(visibleGPUs)
		}

		all, err := parseDevices(tt.text, tt.dev)
		var got []string
		for _, d := range all {
			env := ""
			if len(d.Env) > 0 {
				env = d.Env[0][len(visibleGPUs)+1:]
			}
			got = append(got, d.Name+" "+env)
		}
		if !slices.Equal(got, tt.want) || (err == nil) != (tt.want != nil) {
			t.Errorf("%s with %s=%s: %q, %v; want %q", tt.text, visibleGPUs, tt.visible, got, err, tt.want)
		}
	}
}
