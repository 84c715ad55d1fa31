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
	maxBody, bodyTime       = 1 << 20, time.Minute
	maxUpload, transferTime = jobs.MaxFileSize + maxBody, time.Hour // the time also holds for every response
	stallTime               = 20 * time.Second                      // for the next byte of a body, or writeSize bytes of a response
	writeSize               = 64 << 10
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
		body := &timedBody{ReadCloser: r.Body, control: http.NewResponseController(w), end: time.Now().Add(timeout)}
		body.extend()
		r.Body = body
	}
	r.Body = http.MaxBytesReader(w, r.Body, size)
}

// nextDeadline returns when a connection has stalled, but at the latest end. Setting it fails only if the connection has ended.
func nextDeadline(end time.Time) time.Time { return time.Now().Add(min(stallTime, time.Until(end))) }

// timedBody is a body that must neither stall nor miss its deadline.
type timedBody struct {
	io.ReadCloser
	control *http.ResponseController
	end     time.Time
}

// Read implements io.Reader. At the body's end the server removes the deadline.
func (b *timedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if err == nil {
		b.extend()
	}
	return n, err
}

func (b *timedBody) extend() { _ = b.control.SetReadDeadline(nextDeadline(b.end)) }

// timedWriter is a response that must neither stall nor miss its deadline.
type timedWriter struct {
	http.ResponseWriter
	end    time.Time
	status int // 0: nothing is written yet
}

// Unwrap is for http.ResponseController.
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
	_ = http.NewResponseController(w.ResponseWriter).SetWriteDeadline(nextDeadline(w.end))
}
