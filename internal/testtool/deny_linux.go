package testtool

import (
	"runtime"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Deny makes a system call, such as unix.SYS_FLOCK, fail with errno, as on a file system that lacks it. This holds for
// the calling goroutine until it ends, and for the processes that it starts. Other goroutines are not affected.
func Deny(t testing.TB, call uint32, errno unix.Errno) {
	t.Helper()

	// A seccomp filter applies to one thread, and cannot be removed. Lock the goroutine to its thread, and never
	// unlock it: Go then ends the thread with the goroutine, instead of reusing it for others.
	runtime.LockOSThread()

	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // loads the number of the call
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: call, Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ERRNO | uint32(errno)},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}

	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		t.Fatal(err)
	}
	_, _, failure := unix.Syscall(unix.SYS_PRCTL, unix.PR_SET_SECCOMP, unix.SECCOMP_MODE_FILTER, uintptr(unsafe.Pointer(&program)))
	if failure != 0 {
		SkipWithout(t, "seccomp", failure.Error())
	}
}
