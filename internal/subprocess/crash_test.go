package subprocess

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestExitErrorQuotesACrash(t *testing.T) {
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}

	const script = `echo no panic: yet; printf 'F0102 Check '; echo failed; echo SIGABRT: abort; seq 20000; exit 2`
	p, err := Start("child", []string{"sh", "-c", script}, nil, log)
	if err != nil {
		t.Fatal(err)
	}
	<-p.Done()

	const want = "F0102 Check failed; SIGABRT: abort (exit status 2)"
	if err := p.ExitError(); err.Error() != want || !errors.Is(err, p.Err()) {
		t.Errorf("got %q, want %q", err, want)
	}
}
