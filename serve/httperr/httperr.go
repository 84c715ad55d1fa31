// Package httperr defines the errors that a server returns to its clients, with the fields of OpenAI's error objects
// (https://platform.openai.com/docs/guides/error-codes).
package httperr

import (
	"errors"
	"fmt"
	"net/http"

	"github.com/dustin/go-humanize"

	"carillon/job"
)

// Error is a refused or failed request.
type Error struct {
	Status  int
	Code    string // for programs; may be ""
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
	return &Error{Status: http.StatusBadRequest, Code: "invalid_value", Param: param, Message: param + ": " + fmt.Sprintf(format, args...)}
}

// NotFound says that there is no model, file or job with an id.
func NotFound(kind, id string) error {
	return New(http.StatusNotFound, kind+"_not_found", "there is no %s %q", kind, id)
}

// Conflict says that something is not possible in the present state.
func Conflict(format string, args ...any) error {
	return New(http.StatusConflict, "invalid_state", format, args...)
}

// Busy says that a queue is full, and that the request can be repeated.
func Busy(format string, args ...any) error {
	return New(http.StatusTooManyRequests, "rate_limit_exceeded", format+"; try again later", args...)
}

// Of returns any error as an Error. Bad input is the client's fault, and all else the server's.
func Of(err error) Error {
	if e, ok := errors.AsType[*Error](err); ok {
		return *e
	}
	if e, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return Error{
			Status: http.StatusRequestEntityTooLarge, Code: "request_too_large",
			Message: "the request is too large: expected at most " + humanize.IBytes(uint64(e.Limit)),
		}
	}
	if _, ok := errors.AsType[*job.InputError](err); ok {
		return Error{Status: http.StatusBadRequest, Message: err.Error()}
	}
	return Error{Status: http.StatusInternalServerError, Message: err.Error()}
}

// Slots bounds how many requests do something at the same time.
type Slots chan struct{}

// Take takes a slot until free is called, or says that the server is busy with what.
func (s Slots) Take(what string) (free func(), err error) {
	select {
	case s <- struct{}{}:
		return func() { <-s }, nil
	default:
		return nil, Busy("too many %s at once: the limit is %d", what, cap(s))
	}
}
