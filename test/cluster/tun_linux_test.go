package cluster

import (
	"fmt"
	"os"
	"runtime"

	"golang.org/x/sys/unix"
)

// openTUN creates a network interface in a namespace, or here without one, and returns
// the file from which its packets are read and to which they are written (Linux,
// Documentation/networking/tuntap.rst).
func openTUN(namespace, name string) (*os.File, error) {
	type result struct {
		f   *os.File
		err error
	}
	opened := make(chan result)
	go func() {
		if namespace != "" {
			runtime.LockOSThread() // and never unlocked, so that nothing else runs in the namespace
			if err := enter(namespace); err != nil {
				opened <- result{nil, err}
				return
			}
		}
		f, err := createTUN(name)
		opened <- result{f, err}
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
	request, err := unix.NewIfreq(name)
	if err == nil {
		request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
		err = unix.IoctlIfreq(fd, unix.TUNSETIFF, request)
	}
	if err != nil {
		unix.Close(fd)
		return nil, fmt.Errorf("network interface %s: %w", name, err)
	}
	return os.NewFile(uintptr(fd), name), nil
}
