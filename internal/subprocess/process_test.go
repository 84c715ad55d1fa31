package subprocess_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/shirou/gopsutil/v4/process"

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
		select {} // This child ignores its context.
	}
	if os.Getenv(failingEnv) != "" {
		err := fmt.Errorf("step 3: %w", errcode.New(errcode.Code(os.Getenv(codeEnv)), "no room"))
		subprocess.PrintError(os.Stderr, errors.Join(err, errors.New("close failed")))
		os.Exit(1)
	}
	os.Exit(m.Run())
}

func TestChildThatIgnoresItsContextExits(t *testing.T) {
	testtool.Long(t)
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

func TestKillTreeEndsTheDescendants(t *testing.T) {
	r, w := io.Pipe()
	defer r.Close()
	p, err := subprocess.Start("shell", []string{"sh", "-c", "tail -f /dev/null >/dev/null 2>&1 & echo $!; wait"}, nil, w)
	if err != nil {
		t.Fatal(err)
	}
	var grandchild process.Process
	if _, err := fmt.Fscanln(r, &grandchild.Pid); err != nil {
		t.Fatal(err)
	}

	if err := p.KillTree(); err != nil {
		t.Fatal(err)
	}
	testtool.Until(t, "the grandchild's end", func() bool {
		status, err := grandchild.Status()
		return err != nil || status[0] == process.Zombie
	})
}
