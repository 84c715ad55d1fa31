package subprocess_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"carillon/internal/errcode"
	"carillon/internal/subprocess"
	"carillon/internal/testtool"
)

const (
	stuckEnv   = "CARILLON_TEST_STUBBORN_CHILD"
	failingEnv = "CARILLON_TEST_FAILING_CHILD"
	codeEnv    = "CARILLON_TEST_CODE"
)

func TestMain(m *testing.M) {
	if os.Getenv(stuckEnv) != "" {
		_, stop := subprocess.Context(context.Background(), os.Stdin)
		defer stop()
		select {} // ignores its context
	}
	if os.Getenv(failingEnv) != "" {
		err := fmt.Errorf("step 3: %w", errcode.New(errcode.Code(os.Getenv(codeEnv)), "no room"))
		subprocess.PrintError(os.Stderr, errors.Join(err, errors.New("close failed")))
		os.Exit(1)
	}
	os.Exit(m.Run())
}

func TestChildThatIgnoresItsContextExits(t *testing.T) {
	cmd := testtool.Command(t, os.Args[0])
	cmd.Env = append(os.Environ(), stuckEnv+"=1")
	stdin, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	stdin.Close()
	var exit *exec.ExitError
	if err := cmd.Wait(); !errors.As(err, &exit) || exit.ExitCode() != 1 {
		t.Errorf("the child ended with %v, want exit status 1", err)
	}
}

func TestErrorOfAChildKeepsItsCode(t *testing.T) {
	for _, code := range []errcode.Code{errcode.StoreFull, ""} {
		log, err := os.Create(filepath.Join(t.TempDir(), "log"))
		if err != nil {
			t.Fatal(err)
		}
		p, err := subprocess.Start("child", os.Args[:1], []string{failingEnv + "=1", codeEnv + "=" + string(code)}, log)
		if err != nil {
			t.Fatal(err)
		}
		p.Stop(time.Minute)
		if err := p.ExitError(); errcode.Of(err) != code || err.Error() != "step 3: no room; close failed" {
			t.Errorf("got %q with code %q, want the child's text and code %q", err, errcode.Of(err), code)
		}
	}
}
