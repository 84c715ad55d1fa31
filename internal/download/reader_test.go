package download

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"
)

// cutWriter ends a response after some bytes of its body.
type cutWriter struct {
	http.ResponseWriter
	room int
}

func (w *cutWriter) Write(p []byte) (int, error) {
	n, _ := w.ResponseWriter.Write(p[:min(len(p), w.room)])
	w.room -= n
	if n < len(p) {
		return n, io.ErrShortWrite
	}
	return n, nil
}

func TestOpenReadsARange(t *testing.T) {
	content := []byte("the bell rings in the morning")
	serve := func(w http.ResponseWriter, r *http.Request) {
		http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(content))
	}

	for name, tt := range map[string]struct {
		handler http.HandlerFunc
		wantErr error
	}{
		"at once":            {handler: serve},
		"three bytes each":   {handler: func(w http.ResponseWriter, r *http.Request) { serve(&cutWriter{ResponseWriter: w, room: 3}, r) }},
		"ignoring the range": {handler: func(w http.ResponseWriter, _ *http.Request) { w.Write(content) }},
		"no byte": {
			handler: func(w http.ResponseWriter, r *http.Request) { serve(&cutWriter{ResponseWriter: w}, r) },
			wantErr: io.ErrUnexpectedEOF,
		},
		"silence": {handler: func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }, wantErr: ErrStalled},
	} {
		t.Run(name, func(t *testing.T) {
			server := httptest.NewServer(tt.handler)
			defer server.Close()

			silence := time.Minute
			if tt.wantErr == ErrStalled {
				silence = time.Millisecond
			}

			r := Open(t.Context(), File{URL: server.URL, Size: int64(len(content))}, 4, 14, silence)
			defer r.Close()

			got, err := io.ReadAll(r)
			if !errors.Is(err, tt.wantErr) || (err == nil && string(got) != "bell rings") {
				t.Errorf("got %q, %v", got, err)
			}
		})
	}
}
