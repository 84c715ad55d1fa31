package predict_test

import (
	"fmt"
	"testing"

	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/internal/hostmemory"
	"carillon/model"
	"carillon/predict"
	"carillon/run"
)

func TestOnlyWhatTheHostHoldsMustFitIt_XLA(t *testing.T) {
	backendtest.XLA(t)
	host := hostmemory.Total()
	weights := model.Footprint{OnCPU: 2 * host, OnDevice: host}

	for _, tt := range []struct {
		backend string
		device  int64
		fits    bool
	}{{backend.FakeGPU, host / 2, true}, {backend.FakeGPU, host / 4, false}, {backend.CPU, host, false}} {
		t.Setenv(backend.MemoryEnv, fmt.Sprint(tt.device))
		if err := predict.CheckFits(t.Context(), run.Env{Backend: tt.backend}, weights); (err == nil) != tt.fits {
			t.Errorf("%+v: %v", tt, err)
		}
	}
}
