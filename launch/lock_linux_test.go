package launch

import (
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"carillon/internal/testtool"
	"carillon/run"
)

func TestAFileSystemWithoutLocksIsNamed(t *testing.T) {
	testtool.Deny(t, unix.SYS_FLOCK, unix.ENOSYS)

	err := (&training{run: &run.Run{Dir: t.TempDir()}}).lockDir()
	if err == nil || !strings.Contains(err.Error(), "has no file locks") {
		t.Errorf("got the error %v", err)
	}
}
