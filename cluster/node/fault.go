package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"syscall"

	"carillon/backend"
	"carillon/checkpoint"
	"carillon/internal/diskspace"
	"carillon/internal/errcode"
	"carillon/internal/watchdog"
	"carillon/objstore"
	"carillon/objstore/open"
)

// isDeviceFault reports whether an error is about this machine's hardware.
func isDeviceFault(err error) bool {
	code := errcode.Of(err)
	return code == errcode.DeviceFailed || code == errcode.DeviceHung || code == errcode.WrongResults
}

// reportFault reports a device's fault, and waits until the leader lets this node exit. The leader may still
// need this node's state, or may first have to roll the job back
// (cluster/PROTOCOL.md#a-node-whose-device-fails-saves).
func (n *node) reportFault(ctx context.Context, err error, devices []int) {
	n.log.Error("this node cannot continue", "error", err, "devices", devices)
	if len(devices) > 0 {
		err = fmt.Errorf("device %s: %w", (*backend.DeviceList)(&devices), err)
	}

	n.report.mu.Lock()
	n.report.failure = err
	n.report.badDevices = devices
	n.report.state = "failed"
	n.report.restart = errors.Is(err, watchdog.ErrHung)
	n.report.mu.Unlock()

	n.Changed()
	<-ctx.Done()
}

// machineErrors are the errors that are caused by the machine, and not by the job.
var machineErrors = []error{
	diskspace.ErrNoRoom, fs.ErrPermission,
	syscall.ENOSPC, syscall.EDQUOT, syscall.EROFS, syscall.EIO, syscall.ESTALE, syscall.ENOTDIR, syscall.EMFILE, syscall.ENFILE,
}

// withErrorCode adds an error code to errors of the machine or the store, so that the leader does not blame the job.
func withErrorCode(err error) error {
	switch {
	case errors.Is(err, objstore.ErrTemporary), errors.Is(err, objstore.ErrNotExist), errors.Is(err, checkpoint.ErrDamagedHead):
		// A missing object can mean that the store's directory is not mounted on this machine.
		return errcode.Wrap(errcode.StoreUnavailable, err)
	case slices.ContainsFunc(machineErrors, func(target error) bool { return errors.Is(err, target) }):
		return errcode.Wrap(errcode.MachineFault, err)
	}
	return err
}

// openStore opens the job's store. The cluster provides the address, so a failure is not the job's fault.
func openStore(ctx context.Context, address string) (objstore.Store, error) {
	store, err := open.Store(ctx, address)
	return store, errcode.Wrap(errcode.StoreUnavailable, err)
}
