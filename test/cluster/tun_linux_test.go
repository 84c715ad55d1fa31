package cluster

import (
	"fmt"
	"os"
	"runtime"

	"golang.org/x/sys/unix"
)

// openTUN creates a network interface in a namespace, or in that of this process if the namespace is empty. It
// returns the file for reading and writing the interface's packets (Linux, Documentation/networking/tuntap.rst).
func openTUN(namespace, name string) (*os.File, error) {
	type result struct {
		f   *os.File
		err error
	}

	opened := make(chan result)
	go func() {
		if namespace != "" {
			// The thread is never unlocked, so that no other goroutine runs in the namespace.
			runtime.LockOSThread()
			if err := enter(namespace); err != nil {
				opened <- result{err: err}
				return
			}
		}

		f, err := createTUN(name)
		opened <- result{f: f, err: err}
	}()

	r := <-opened
	return r.f, r.err
}

func enter(namespace string) error {
	f, err := os.Open("/run/netns/" + namespace)
	if err != nil {
		return err
	}
	defer f.Close()
	return unix.Setns(int(f.Fd()), unix.CLONE_NEWNET)
}

func createTUN(name string) (*os.File, error) {
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, fmt.Errorf("/dev/net/tun: %w", err)
	}

	if err := attachTUN(fd, name); err != nil {
		unix.Close(fd)
		return nil, fmt.Errorf("network interface %s: %w", name, err)
	}
	return os.NewFile(uintptr(fd), name), nil
}

// attachTUN binds an open /dev/net/tun to a new interface with the given name.
func attachTUN(fd int, name string) error {
	request, err := unix.NewIfreq(name)
	if err != nil {
		return err
	}

	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
	return unix.IoctlIfreq(fd, unix.TUNSETIFF, request)
}
