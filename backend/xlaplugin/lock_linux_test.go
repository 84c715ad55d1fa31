package xlaplugin

import (
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"carillon/internal/testtool"
)

func TestAFileSystemWithoutLocksIsNamed(t *testing.T) {
	testtool.Deny(t, unix.SYS_FLOCK, unix.ENOSYS)

	_, err := Installer{dir: t.TempDir()}.lock(t.Context())
	if err == nil || !strings.Contains(err.Error(), "has no file locks") {
		t.Errorf("got the error %v", err)
	}
}
