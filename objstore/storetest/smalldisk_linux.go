package storetest

import (
	"bytes"
	"errors"
	"os"
	"syscall"
	"testing"

	"carillon/internal/testtool"
)

const smallDisk = "CARILLON_TEST_SMALL_DISK"

// OnSmallDisk calls fn with an empty disk of the given size ("256k"), to test what happens
// when it is full. It runs the calling test again in a process that is allowed to mount a
// tmpfs. On machines that do not permit this, the test is skipped.
func OnSmallDisk(t *testing.T, size string, fn func(t *testing.T, dir string)) {
	if dir := os.Getenv(smallDisk); dir != "" {
		if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size="+size); err != nil {
			t.Skipf("mount: %v", err)
		}
		fn(t, dir)
		return
	}

	cmd := testtool.Command(t, os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v")
	cmd.Env = append(os.Environ(), smallDisk+"="+t.TempDir())
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:  syscall.CLONE_NEWUSER | syscall.CLONE_NEWNS,
		UidMappings: []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getuid(), Size: 1}},
		GidMappings: []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getgid(), Size: 1}},
	}

	out, err := cmd.CombinedOutput()
	noNamespace := errors.Is(err, syscall.EPERM) || errors.Is(err, syscall.EINVAL) || errors.Is(err, syscall.ENOSPC)
	if noNamespace || bytes.Contains(out, []byte("--- SKIP")) {
		t.Skipf("this machine does not permit a test to mount a disk: %v\n%s", err, out)
	}
	if err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
