package diskcache

import (
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"carillon/internal/testtool"
)

func TestAFileSystemWithoutLocksIsNamed(t *testing.T) {
	testtool.Deny(t, unix.SYS_FLOCK, unix.ENOSYS)

	_, err := Cache{Dir: t.TempDir()}.Use(t.Context())
	if err == nil || !strings.Contains(err.Error(), "has no file locks") {
		t.Errorf("got the error %v", err)
	}
}
