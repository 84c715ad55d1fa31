package nvidia

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

func TestSelect(t *testing.T) {
	l4 := GPU{Name: "L4", Capability: 8.9, Total: 24e9, Free: 23e9}
	a100 := GPU{Name: "A100", Capability: 8.0, Total: 40e9, Free: 39e9}
	v100 := GPU{Name: "V100", Capability: 7.0, Total: 80e9, Free: 79e9}
	broken := GPU{Name: "L4", Err: errors.New("no context")}

	withFree := func(g GPU, free int64) GPU {
		g.Free = free
		return g
	}

	for _, tt := range []struct {
		gpus   []GPU
		want   string // the selected numbers
		usable int64
		unused string
	}{
		{[]GPU{l4, withFree(l4, 21e9)}, "[0 1]", 20e9, ""},
		{[]GPU{l4, a100}, "[1]", 38e9, "device 0 is not used: its model is L4, and all GPUs of a node must be of one model"},
		{[]GPU{l4, withFree(a100, 4e9)}, "[1]", 3e9, "device 0 is not used: its model is L4"},
		{[]GPU{a100, l4, l4}, "[1 2]", 22e9, "device 0 is not used: its model is A100"},
		{[]GPU{withFree(l4, 5e9), l4}, "[1]", 22e9, "only 5.0 GB of its 24 GB are free; other programs and CUDA's context hold 19 GB"},
		{[]GPU{withFree(l4, 9e8)}, "[0]", 6e8, ""},
		{[]GPU{v100, l4}, "[1]", 22e9, "the V100 has compute capability 7.0"},
		{[]GPU{broken, l4}, "[1]", 22e9, "device 0 is not used: no context"},
		{[]GPU{withFree(l4, 2e8)}, "[]", 0, "end the programs that nvidia-smi lists"},
	} {
		for i := range tt.gpus {
			tt.gpus[i].Number = i
		}
		s, err := Machine{CUDAVersion: 13000, GPUs: tt.gpus}.Select(Criteria{CUDA13: true})

		var numbers []int
		for _, g := range s.GPUs {
			numbers = append(numbers, g.Number)
		}
		if fmt.Sprint(numbers) != tt.want || (err != nil) != (len(numbers) == 0) {
			t.Fatalf("%+v: selected %v with error %v, want %s", tt.gpus, numbers, err, tt.want)
		}

		if err == nil && s.Fullest().Usable() != tt.usable {
			t.Errorf("%+v: %d bytes are usable, want %d", tt.gpus, s.Fullest().Usable(), tt.usable)
		}
		if unused := strings.Join(s.Unused, "; "); !strings.Contains(unused, tt.unused) || (unused == "") != (tt.unused == "") {
			t.Errorf("%+v: %q, want %q", tt.gpus, unused, tt.unused)
		}
	}
}

func TestOnlyCUDA13NeedsANewDriverAndGPU(t *testing.T) {
	m := Machine{CUDAVersion: 12020, GPUs: []GPU{{Name: "V100", Capability: 7.0, Total: 16e9, Free: 15e9}}}

	if _, err := m.Select(Criteria{CUDA13: true}); !matches(err, "NVIDIA's driver supports CUDA 12.2; CUDA 13 needs driver 580") {
		t.Errorf("error %v", err)
	}
	if _, err := m.Select(Criteria{}); err != nil {
		t.Errorf("with the user's own plugin: %v", err)
	}
}

func TestAFixIsAddedOnce(t *testing.T) {
	cause := errors.New("cuLaunchKernel: CUDA_ERROR_LAUNCH_TIMEOUT")

	if err := WithFix(WithFix(cause)); !errors.Is(err, cause) || strings.Count(err.Error(), "watchdog") != 1 {
		t.Errorf("error %v, want the cause with one fix", err)
	}
}

func TestNominalMemoryIgnoresECCAndTheDriver(t *testing.T) {
	for want, totalsInMiB := range map[int64][]int64{
		11e9: {11011, 11264},
		16e9: {14917, 15360, 16384},
		24e9: {22478, 23034, 24564},
		40e9: {40339, 40960},
		48e9: {45373, 49140},
		80e9: {81051, 81920},
	} {
		for _, total := range totalsInMiB {
			if got := (GPU{Total: total << 20}).NominalMemory(); got != want {
				t.Errorf("%d MiB: %d bytes, want %d", total, got, want)
			}
		}
	}
}
