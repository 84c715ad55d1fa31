package doctor_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"carillon"
	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/cmd/internal/doctor"
	"carillon/internal/testtool"
	"carillon/run"
)

func TestMain(m *testing.M) {
	carillon.RunChild()
	os.Exit(m.Run())
}

func report(t *testing.T, name string) (string, error) {
	var lines strings.Builder
	env := carillon.Env{Backend: name, Offline: true}
	options := doctor.Options{Full: true, Trace: filepath.Join(t.TempDir(), "trace.json")}
	err := doctor.Run(testtool.Context(t), env, options, func(l doctor.Line) { fmt.Fprintln(&lines, l) })
	return lines.String(), err
}

func TestTheFakeGPUPasses_XLA(t *testing.T) {
	testtool.Long(t)
	backendtest.XLA(t)
	t.Setenv(backend.MemoryEnv, "100MB")
	got, err := report(t, backend.FakeGPU+":2")

	want := strings.Join([]string{
		`device test +2 x fake GPU: the same bits.*`, `flash attention +the same.*`, `job .*bf16: true`,
		`first run +digest .*`, `second run +digest .*`, `same bits +yes`, `one device +digest .*`, `offloading +digest .*`,
		`timeline +open .*trace.json at .*`, `XLA_FLAGS +--xla.*`, `copies .*B/s to the device.*`,
		`between devices .*B/s from the first to the second.*`, `one wait .*s for a program.*`,
		`update +AdamW on 2 devices gives the bits of the host`,
		`LoRA lane .* waits: \d+ programs, 1 downloads; activations .*`, `with flash .*`, `spread weights +the same gradient.*`,
		`cached programs +[1-9]\d* loaded.*`, `out of memory +recognized.*`,
	}, `\n`)
	if err != nil || !regexp.MustCompile(want+`\n$`).MatchString(got) {
		t.Errorf("%v\n%s", err, got)
	}
}

// The test uses the CPU's plugin as a GPU plugin that lacks cuDNN.
func TestADeviceWithoutFlashAttention_XLA(t *testing.T) {
	testtool.Long(t)
	backendtest.XLA(t)
	plugin, err := backend.Install(t.Context(), backend.Options{Offline: true})
	if err != nil {
		t.Fatal(err)
	}

	o := run.Env{Backend: "cuda:" + plugin}.BackendOptions(0)
	if _, err := backend.Choose(t.Context(), o); err != nil {
		t.Fatal(err)
	}

	o.FlashAttention = true
	_, err = backend.Choose(t.Context(), o)
	if !errors.Is(err, backend.ErrFlashAttention) || !strings.Contains(err.Error(), "set flash_attention: false") {
		t.Errorf("error %v, want one that says what to do", err)
	}
}
