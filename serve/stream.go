package serve

import (
	"encoding/json"
	"fmt"
	"net/http"
	"sync"
)

// stream writes server-sent events in a separate goroutine. Sending never blocks, so a slow client delays no other request of its
// batch. The limits on a request's tokens bound the queue.
type stream struct {
	w       http.ResponseWriter
	hasMore chan struct{} // nil until the first event is sent
	written chan struct{} // closed when all events are written

	mu     sync.Mutex // guards queued
	queued []byte
}

// send queues events. An event's field "type", if any, is repeated in an "event:" line, as in the Responses API.
func (s *stream) send(events ...object) {
	for _, e := range events {
		var text []byte
		if name, ok := e["type"]; ok {
			text = fmt.Appendf(text, "event: %s\n", name)
		}

		data, _ := json.Marshal(e) // Encoding cannot fail, because all numbers are finite.
		s.sendText(fmt.Appendf(text, "data: %s\n\n", data))
	}
}

// sendText queues an encoded event, and starts the stream on the first call.
func (s *stream) sendText(text []byte) {
	if s.hasMore == nil {
		s.w.Header().Set("Content-Type", "text/event-stream")
		s.w.WriteHeader(http.StatusOK)
		s.hasMore = make(chan struct{}, 1)
		s.written = make(chan struct{})
		go s.write()
	}

	s.mu.Lock()
	s.queued = append(s.queued, text...)
	s.mu.Unlock()

	select {
	case s.hasMore <- struct{}{}:
	default:
	}
}

// write sends the queued events to the client. It can ignore a failed write, because net/http then cancels the
// request's context, which stops the generation.
func (s *stream) write() {
	defer close(s.written)

	for range s.hasMore {
		s.mu.Lock()
		text := s.queued
		s.queued = nil
		s.mu.Unlock()

		_, _ = s.w.Write(text)
		_ = http.NewResponseController(s.w).Flush()
	}
}

// streaming returns a handler that may write to a stream. Once the stream has begun, an error is sent as its last event.
func (s *Server) streaming(handle func(*stream, *http.Request) error) handler {
	return func(w http.ResponseWriter, r *http.Request) (err error) {
		out := &stream{w: w}
		defer func() {
			if out.hasMore == nil {
				return
			}

			if err != nil {
				out.send(errorObject(s.forClient(r, err)))
				err = nil
			}
			close(out.hasMore)
			<-out.written
		}()

		return handle(out, r)
	}
}
