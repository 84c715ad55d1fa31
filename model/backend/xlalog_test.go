//go:build cgo && linux && (amd64 || arm64)

package backend

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

func TestAnErrorComesWithWhatXLAHasLogged(t *testing.T) {
	const (
		cause = "E1231 00:54:13.876227   29578 cuda_blas.cc:211] failed to create cublas handle: CUBLAS_STATUS_ALLOC_FAILED\ntrace\n"
		fatal = "F1231 00:54:13.876227   29578 check.cc:1] Check failed\n"
	)

	var printed strings.Builder
	log := &xlaLog{out: &printed}
	fmt.Fprint(log, cause)
	fmt.Fprint(log, cause)
	fmt.Fprint(log, fatal)
	if printed.String() != fatal {
		t.Errorf("it has printed %q, want only the fatal message", &printed)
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
