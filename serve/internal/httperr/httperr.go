// Package httperr defines the errors that a server returns to its clients, with the fields of OpenAI's error objects
// (https://platform.openai.com/docs/guides/error-codes).
package httperr

import (
	"errors"
	"fmt"
	"net/http"
	"syscall"

	"github.com/dustin/go-humanize"

	"carillon"
	"carillon/internal/diskspace"
	"carillon/job"
)

// Error is a refused or failed request.
type Error struct {
	Status  int
	Code    string // a machine-readable code; may be ""
	Param   string // the parameter that is wrong; may be ""
	Message string
}

func (e *Error) Error() string { return e.Message }

// New returns an error with a status and a code.
func New(status int, code, format string, args ...any) error {
	return &Error{Status: status, Code: code, Message: fmt.Sprintf(format, args...)}
}

// Invalid says what is wrong with a parameter.
func Invalid(param, format string, args ...any) error {
	message := param + ": " + fmt.Sprintf(format, args...)
	return &Error{Status: http.StatusBadRequest, Code: "invalid_value", Param: param, Message: message}
}

// Unsupported says that a parameter asks for something that the server cannot do.
func Unsupported(param, format string, args ...any) error {
	message := param + ": " + fmt.Sprintf(format, args...)
	return &Error{Status: http.StatusBadRequest, Code: "unsupported_parameter", Param: param, Message: message}
}

// NotFound says that there is no model, file or job with an id.
func NotFound(kind, id string) error {
	return New(http.StatusNotFound, kind+"_not_found", "there is no %s %.200q", kind, id)
}

// Conflict says that something is not possible in the present state.
func Conflict(format string, args ...any) error {
	return New(http.StatusConflict, "invalid_state", format, args...)
}

// Busy says that a queue is full, and that the request can be repeated.
func Busy(format string, args ...any) error {
	return New(http.StatusTooManyRequests, "rate_limit_exceeded", format+"; try again later", args...)
}

// causes maps the errors of other packages to a specific HTTP status and error code.
var causes = []struct {
	err    error
	status int
	code   string
}{
	{carillon.ErrTooLong, http.StatusBadRequest, "context_length_exceeded"},
	{carillon.ErrNoChat, http.StatusBadRequest, "not_a_chat_model"},
	{carillon.ErrStoreFull, http.StatusInsufficientStorage, "disk_full"},
	{diskspace.ErrNoRoom, http.StatusInsufficientStorage, "disk_full"},
	{syscall.ENOSPC, http.StatusInsufficientStorage, "disk_full"},
}

// Of converts any error to an Error. A *job.InputError gets the status 400, and an unknown error gets 500.
func Of(err error) Error {
	if e, ok := errors.AsType[*Error](err); ok {
		return *e
	}
	if e, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return Error{
			Status:  http.StatusRequestEntityTooLarge,
			Code:    "request_too_large",
			Message: "the request is too large: expected at most " + humanize.IBytes(uint64(e.Limit)),
		}
	}

	for _, c := range causes {
		if errors.Is(err, c.err) {
			return Error{Status: c.status, Code: c.code, Message: err.Error()}
		}
	}

	if _, ok := errors.AsType[*job.InputError](err); ok {
		return Error{Status: http.StatusBadRequest, Code: "invalid_value", Message: err.Error()}
	}
	return Error{Status: http.StatusInternalServerError, Message: err.Error()}
}
