package infer

import (
	"path/filepath"
	"testing"

	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/export/infertest"
)

func TestAPromptSharesStepsUnlessThatChangesItsAnswer_XLA(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "base")
	if err := infertest.Base(backendtest.Go(t), dir); err != nil {
		t.Fatal(err)
	}

	cpu := backendtest.XLA(t)
	gpu := backendtest.FakeGPU(t, 1<<30)
	for name, tt := range map[string]struct {
		be          *backend.Backend
		alone, want bool
	}{
		"a CPU":        {be: cpu, want: cpu.AddsInOrder()},
		"a CPU, alone": {be: cpu, alone: true, want: cpu.AddsInOrder()},
		"a GPU":        {be: gpu, want: true},
		"a GPU, alone": {be: gpu, alone: true},
		"Go":           {be: backendtest.Go(t)},
	} {
		a := alone(t, tt.be, dir)
		config := GenerationConfig{MaxNewTokens: 2, Alone: tt.alone}
		if _, err := a.generate(t.Context(), []prompt{a.prompt("the bell")}, config); err != nil {
			t.Fatal(err)
		}
		if shares := a.batcher != nil; shares != tt.want {
			t.Errorf("%s: the prompt shares its steps: %v", name, shares)
		}
	}
}
