package serve

import (
	"cmp"
	"io"
	"net/http"
	"slices"
	"time"

	"carillon/serve/internal/jobs"
)

// The limits of a request.
const (
	maxBody   = 1 << 20                    // bytes in an ordinary body
	maxUpload = jobs.MaxFileSize + maxBody // bytes in the body of an upload

	bodyTime     = time.Minute // the time to receive an ordinary body
	transferTime = time.Hour   // the time to receive an upload, or to send a response

	// A connection has stalled if it takes longer than stallTime to deliver the next byte of a body, or to accept
	// writeSize bytes of a response.
	stallTime = 20 * time.Second
	writeSize = 64 << 10
)

// limitBody limits the size of a request's body, and the time in which it must come.
func limitBody(w http.ResponseWriter, r *http.Request) {
	size := int64(maxBody)
	timeout := bodyTime
	if r.URL.Path == "/files" || r.URL.Path == "/v1/files" {
		size = maxUpload
		timeout = transferTime
	}

	if r.ContentLength != 0 {
		body := &timedBody{ReadCloser: r.Body, control: http.NewResponseController(w), deadline: time.Now().Add(timeout)}
		body.extend()
		r.Body = body
	}
	r.Body = http.MaxBytesReader(w, r.Body, size)
}

// nextDeadline returns the deadline for the next read or write: stallTime from now, but not after finalDeadline.
// Callers ignore the error from setting a deadline, which occurs only if the connection is closed.
func nextDeadline(finalDeadline time.Time) time.Time {
	return time.Now().Add(min(stallTime, time.Until(finalDeadline)))
}

// timedBody is a request body whose reads fail if the client stalls, or if the whole body misses the deadline.
type timedBody struct {
	io.ReadCloser
	control  *http.ResponseController
	deadline time.Time
}

// Read extends the connection's read deadline after each successful read. It must not do so at EOF, where net/http
// has cleared that deadline.
func (b *timedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if err == nil {
		b.extend()
	}
	return n, err
}

func (b *timedBody) extend() { _ = b.control.SetReadDeadline(nextDeadline(b.deadline)) }

// timedWriter is a response writer whose writes fail if the client stalls, or if the whole response misses the deadline.
type timedWriter struct {
	http.ResponseWriter
	deadline time.Time
	status   int // 0 until something is written
}

// Unwrap lets http.ResponseController reach the underlying writer.
func (w *timedWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// WriteHeader implements http.ResponseWriter.
func (w *timedWriter) WriteHeader(status int) {
	w.status = status
	w.ResponseWriter.WriteHeader(status)
}

// Write implements io.Writer.
func (w *timedWriter) Write(p []byte) (written int, err error) {
	w.status = cmp.Or(w.status, http.StatusOK)

	for part := range slices.Chunk(p, writeSize) {
		w.extend()
		n, err := w.ResponseWriter.Write(part)
		written += n
		if err != nil {
			return written, err
		}
	}
	return written, nil
}

func (w *timedWriter) extend() {
	_ = http.NewResponseController(w.ResponseWriter).SetWriteDeadline(nextDeadline(w.deadline))
}
