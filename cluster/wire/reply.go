package wire

import (
	"errors"
	"fmt"
	"strings"

	"carillon/internal/errcode"
)

// The first byte of a reply says what the rest is.
const (
	replyOK        = 0 // the handler's result
	replyError     = 1 // the code of the handler's error, a colon, and its text
	replyNotLeader = 2 // nothing
)

// RemoteError is an error that another process's handler returned. Err has that error's text and code.
type RemoteError struct{ Err error }

// Error returns the handler's text.
func (e *RemoteError) Error() string { return e.Err.Error() }

// Unwrap lets errors.Is find the code.
func (e *RemoteError) Unwrap() error { return e.Err }

// IsRemote reports whether err came from another process's handler, rather than from the connection.
func IsRemote(err error) bool {
	_, ok := errors.AsType[*RemoteError](err)
	return ok
}

// ErrNotLeader is returned by a coordinator's handler if only the leader may answer. Control then asks the others.
var ErrNotLeader = errors.New("this coordinator is not the leader")

// encodeReply encodes a handler's answer or error as a message.
func encodeReply(answer []byte, err error) []byte {
	if err != nil {
		return encodeError(err)
	}
	if len(answer)+1 > maxPayload {
		err := fmt.Errorf("the answer has %d bytes, but a message holds at most %d; request it in pieces", len(answer), maxPayload-1)
		return encodeError(err)
	}
	return append([]byte{replyOK}, answer...)
}

func encodeError(err error) []byte {
	if errors.Is(err, ErrNotLeader) {
		return []byte{replyNotLeader}
	}
	return fmt.Appendf([]byte{replyError}, "%s:%v", errcode.Of(err), err)
}

// decodeReply decodes a message that encodeReply has encoded.
func decodeReply(msg []byte) ([]byte, error) {
	if len(msg) == 0 {
		return nil, errors.New("the reply is empty")
	}

	rest := msg[1:]
	switch kind := msg[0]; kind {
	case replyOK:
		return rest, nil
	case replyError:
		code, text, _ := strings.Cut(string(rest), ":")
		return nil, &RemoteError{Err: errcode.New(errcode.Code(code), text)}
	case replyNotLeader:
		return nil, ErrNotLeader
	default:
		return nil, fmt.Errorf("the reply has kind %d, expected 0 to 2", kind)
	}
}
