//go:build cgo && linux && (amd64 || arm64)

package backend

import (
	"errors"
	"strings"
	"testing"
	"time"
)

func TestAnErrorComesWithWhatXLAHasLogged(t *testing.T) {
	const (
		cause = "E1231 00:54:13.876227   29578 cuda_blas.cc:211] failed to create cublas handle: CUBLAS_STATUS_ALLOC_FAILED\ntrace\n"
		fatal = "F1231 00:54:13.876227   29578 check.cc:1] Check failed\n"
	)

	log := &xlaLog{}
	log.record([]byte("E1231 00:01:02.000000   29578 cuda_executor.cc:1] an old error\n"), time.Now().Add(-time.Hour))
	for range 2 {
		if !log.record([]byte(cause), time.Now()) || log.record([]byte(fatal), time.Now()) {
			t.Error("want that only the error is taken, so that the fatal message is printed")
		}
	}

	symptom := errors.New("failed to initialize BLASLT support")
	want := "BLASLT support (XLA has logged: failed to create cublas handle: CUBLAS_STATUS_ALLOC_FAILED); too little of the GPU's memory"
	if err := log.explain(symptom); !errors.Is(err, symptom) || !strings.Contains(err.Error(), want) {
		t.Errorf("error %q, want %q", err, want)
	}
	if err := log.explain(symptom); err != symptom {
		t.Errorf("the next error is %q, want it without the old cause", err)
	}
}
