package isolate

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"
	"sync"
	"sync/atomic"
	"syscall"

	"carillon/internal/diskspace"
	"carillon/internal/errcode"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/launch"
	"carillon/plan/memory"
	"carillon/run"
)

// request is the JSON line that the child reads from stdin. Exactly one of Preview, Train and Merge is set.
type request struct {
	Worker  Worker
	Preview *recipe.Recipe `json:",omitempty"`
	Train   *Job           `json:",omitempty"`
	Merge   *merge         `json:",omitempty"`
}

// message is a JSON line that the child sends to its parent. The line starts with messageMark, which distinguishes it
// from anything that a library prints.
type message struct {
	Type    string          `json:",omitempty"` // the name of Event's Go type
	Event   json.RawMessage `json:",omitempty"`
	Planned *Planned        `json:",omitempty"`
	Reply   *reply          `json:",omitempty"`
}

const messageMark = "carillon message: "

// reply is the child's last message.
type reply struct {
	Preview Preview
	Error   *wireError
}

// wireError is a serialized error. It keeps the properties that callers test with errors.Is and errors.As.
type wireError struct {
	Text              string
	Code              errcode.Code
	BadInput, Stopped bool
	OutOfMemory       bool
	Changes           []string // the suggested recipe changes, if the error is a *job.Fixable
}

func encodeError(err error) *wireError {
	if err == nil {
		return nil
	}

	e := &wireError{Text: err.Error(), Code: errcode.Of(err), Stopped: errors.Is(err, launch.ErrStopped)}
	_, isInput := errors.AsType[*job.InputError](err)
	_, isTooLarge := errors.AsType[*memory.TooLargeError](err)
	e.BadInput = isInput || isTooLarge
	e.OutOfMemory = errors.Is(err, errMemoryLimit)

	if fixable, ok := errors.AsType[*job.Fixable](err); ok {
		e.Changes = fixable.Changes
	}
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, diskspace.ErrNoRoom) {
		e.Code = errcode.StoreFull
	}
	return e
}

func (e *wireError) decode() error {
	if e == nil {
		return nil
	}
	if e.Stopped {
		return launch.ErrStopped
	}

	err := errcode.New(e.Code, e.Text)
	if e.BadInput {
		return job.BadInput(&job.Fixable{Err: err, Changes: e.Changes})
	}
	return err
}

// sender writes the child's messages. It is safe for concurrent use.
type sender struct {
	mu  sync.Mutex
	out io.Writer
}

func (s *sender) send(m message) error {
	text, err := json.Marshal(m)
	if err != nil {
		return err
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	_, err = fmt.Fprintf(s.out, "\n%s%s\n", messageMark, text)
	return err
}

func (s *sender) sendEvent(e run.Event) {
	text, err := json.Marshal(e)
	if err != nil {
		// JSON cannot encode a status whose loss is NaN or infinite. Drop it, because the run's error reports that loss.
		return
	}
	_ = s.send(message{Type: reflect.TypeOf(e).Name(), Event: text}) // This fails only if the parent is gone.
}

// eventTypes lists a zero value of each event type, so that the receiver can decode an event by its type's name.
var eventTypes = []run.Event{
	run.Note{}, run.Warning{}, run.Progress{}, run.Started{}, run.Status{}, run.Saved{}, run.RosterChanged{}, run.Stopping{},
}

// receiver reads the child's output.
type receiver struct {
	env     run.Env
	onPlan  func(Planned)
	partial []byte      // the incomplete last line
	started atomic.Bool // whether a run has begun
	reply   *reply      // safe to read only after the child has ended
}

// Write implements io.Writer.
func (r *receiver) Write(p []byte) (int, error) {
	for line := range bytes.Lines(p) {
		r.partial = append(r.partial, line...)
		if !bytes.HasSuffix(line, []byte("\n")) {
			break
		}

		if m, ok := parseMessage(r.partial); ok {
			r.handle(m)
		}
		r.partial = nil
	}
	return len(p), nil
}

// parseMessage parses a line of the child's output. ok is false if the line is not a message.
func parseMessage(line []byte) (m message, ok bool) {
	text, isMarked := bytes.CutPrefix(line, []byte(messageMark))
	if !isMarked {
		return m, false
	}

	err := json.Unmarshal(text, &m)
	return m, err == nil
}

// Close implements io.Closer.
func (*receiver) Close() error { return nil }

func (r *receiver) handle(m message) {
	switch {
	case m.Reply != nil:
		r.reply = m.Reply
	case m.Planned != nil:
		r.onPlan(*m.Planned)
	case m.Type == reflect.TypeFor[run.Started]().Name():
		r.started.Store(true)
	}

	for _, zero := range eventTypes {
		eventType := reflect.TypeOf(zero)
		if eventType.Name() != m.Type {
			continue
		}

		event := reflect.New(eventType)
		if err := json.Unmarshal(m.Event, event.Interface()); err == nil {
			r.env.Emit(event.Elem().Interface().(run.Event))
		}
	}
}
