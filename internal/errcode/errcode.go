// Package errcode makes errors.Is work across process boundaries.
//
// A sentinel error that other processes must recognize is made by New, with a code of this package. The sender
// of an error sends the code and the text that Split returns. The receiver passes both to New, and gets an
// error that matches the sentinel. Heartbeats, the ledger, replies to requests and the last line that a failing
// child process prints all carry errors in this form.
//
// If a chain of errors has several codes, only the first is sent. An error without a code, or with one that
// the receiver does not know, keeps its text and matches no sentinel.
package errcode

import "errors"

// Code names a kind of error, and is "" for an unclassified one. The ledger stores codes, so they must never change.
type Code string

// The error codes. Where a code has a sentinel error, its name is in parentheses.
const (
	NotFinite         Code = "not_finite"         // a gradient has a NaN or an infinity (allreduce.ErrNotFinite)
	OtherJob          Code = "other_job"          // the checkpoint belongs to a different job (checkpoint.ErrOtherJob)
	DamagedCheckpoint Code = "damaged_checkpoint" // the newest checkpoint is damaged (leader.ErrDamagedCheckpoint)
	NoJob             Code = "no_job"             // a request names an unknown job (api.ErrNoJob)
	OtherBackend      Code = "other_backend"      // a node's backend gives other bits than the job's (leader.ErrOtherBackend)
	DeviceFailed      Code = "device_failed"      // a node's last device has failed (engine.ErrDeviceFailed)
	DeviceHung        Code = "device_hung"        // a call to a device has exceeded its time limit (watchdog.ErrHung)
	WrongResults      Code = "wrong_results"      // a self-test has failed, or memory is corrupted (engine.ErrWrongResults)
	GraderFailed      Code = "grader_failed"      // an answer could not be graded (grader.ErrFailed)
	StoreFull         Code = "store_full"         // the store has no space left (objstore.ErrFull)
	StoreUnavailable  Code = "store_unavailable"  // a node cannot open or read the store
	MachineFault      Code = "machine_fault"      // a machine's disk, driver or ports do not work, or its node is frozen
	DeviceSetup       Code = "device_setup"       // a job cannot be loaded or compiled on an accelerator
	Crashed           Code = "crashed"            // a node was killed, or has aborted
	OwnAddress        Code = "own_address"        // a machine cannot detect its own address (wire.ErrOwnAddress)
	Network           Code = "network"            // a node has no connection to the coordinator that relays for it
	Offline           Code = "offline"            // offline mode forbids downloading an XLA plugin (xlaplugin.ErrOffline)
)

type codedError struct {
	code Code
	err  error
}

func (e *codedError) Error() string { return e.err.Error() }

func (e *codedError) Unwrap() error { return e.err }

func (e *codedError) Is(target error) bool {
	other, ok := target.(*codedError)
	return ok && other.code == e.code
}

// New returns an error that, for errors.Is, matches every error with the same code. An empty code gives a plain error.
func New(code Code, text string) error {
	if code == "" {
		return errors.New(text)
	}
	return &codedError{code: code, err: errors.New(text)}
}

// Wrap attaches a code to err. It returns err unchanged if err is nil or already has a code.
func Wrap(code Code, err error) error {
	if err == nil || Of(err) != "" {
		return err
	}
	return &codedError{code: code, err: err}
}

// Of returns the first code in an error's chain, or "".
func Of(err error) Code {
	if e, ok := errors.AsType[*codedError](err); ok {
		return e.code
	}
	return ""
}

// Split returns an error's code and text, from which another process can rebuild it with New. Both are "" for nil.
func Split(err error) (code Code, text string) {
	if err == nil {
		return "", ""
	}
	return Of(err), err.Error()
}
