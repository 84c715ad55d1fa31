package gpu

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"carillon/backend"
)

// The emulated GPUs are so small that the doctor chooses its small job. The large one would take hours on them. Small buckets let
// the small job keep its state on the devices.
func TestDoctorPasses(t *testing.T) {
	notInShort(t)
	begin(t)
	needBF16(t)

	file := filepath.Join(t.TempDir(), "report.txt")
	output, err := newMachine(t, "a100,a100", "CUDAEMU_MIB=1200").withSmallBuckets().carillon("doctor",
		"--backend", "cuda", "--full", "--out", file)
	if err != nil {
		t.Fatalf("%v\n%s", err, output)
	}

	report, err := os.ReadFile(file)
	check(t, err)
	t.Logf("the report:\n%s", report)

	for _, line := range []string{
		`device test +2 x `, `flash attention +the same bits`, `job .*bf16: true`, `same bits +yes`, `offloading +digest`,
		`CUDA graphs +digest`, `copies .*to the device`, `LoRA lane .*for each block`, `with flash .*for each block`,
		`cached programs +[1-9]\d* loaded`, `out of memory +recognized`, `timeline +open `,
		`placement +the optimizer state`, `state on host +digest`, `state on devices +digest`, `between devices .*assumes 210 GB/s`,
		`update +AdamW on 2 devices`, `spread weights +the same gradient, with [1-9]`,
	} {
		if !regexp.MustCompile("(?m)^" + line).Match(report) {
			t.Errorf("the report has no line that matches %q", line)
		}
	}
}

func TestDoctorFindsWrongCopies(t *testing.T) {
	notInShort(t)
	begin(t)

	m := fakeGPUs(t, 2, backend.FailureEnv+"=0@0:copy")
	output, err := m.carillon("doctor", "--backend", m.backend, "--full", "--out", filepath.Join(t.TempDir(), "report.txt"))
	if err == nil {
		t.Error("the doctor has passed")
	}
	checkSays(t, output, "FAILED: "+stateOnHost+", because the self-test has failed", "FAILED: a copy between two devices")
}
