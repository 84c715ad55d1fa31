package job

import "testing"

func TestDeviceKindMatchesWholeWords(t *testing.T) {
	for key, want := range map[string]bool{
		"": true, "cuda": true, "a100": true, "A100 80GB": true, "NVIDIA A100-SXM4-80GB": true,
		"A10": false, "A100 40GB": false, "cpu": false,
	} {
		if got := AcceptsDeviceKind(key, "cuda NVIDIA A100-SXM4-80GB"); got != want {
			t.Errorf("device_kind %q: %v, want %v", key, got, want)
		}
	}
}
