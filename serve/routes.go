package serve

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"carillon/run"
	"carillon/serve/httperr"
	"carillon/serve/jobs"
	"carillon/serve/keys"
)

// handler answers a request. If it returns an error, it has written nothing.
type handler func(http.ResponseWriter, *http.Request) error

// route is something that a client can ask for.
type route struct {
	pattern string
	role    keys.Role
	handle  handler
}

func (s *Server) routes() []route {
	return []route{
		{"GET /v1/models", keys.Look, asJSON(s.listModels)},
		{"GET /v1/models/{id...}", keys.Look, asJSON(s.getModel)},
		{"DELETE /v1/models/{id...}", keys.Train, asJSON(s.deleteModel)},
		{"POST /v1/chat/completions", keys.Look, s.chat},
		{"POST /v1/completions", keys.Look, s.complete},
		{"POST /v1/embeddings", keys.Look, asJSON(s.embed)},
		{"POST /v1/predict", keys.Look, asJSON(s.predict)},

		{"POST /v1/files", keys.Train, asJSON(s.upload)},
		{"GET /v1/files", keys.Look, asJSON(s.listFiles)},
		{"GET /v1/files/{id}", keys.Look, asJSON(s.getFile)},
		{"GET /v1/files/{id}/content", keys.Train, s.fileContent},
		{"DELETE /v1/files/{id}", keys.Train, asJSON(s.deleteFile)},

		{"POST /v1/fine_tuning/jobs", keys.Train, asJSON(s.createJob)},
		{"GET /v1/fine_tuning/jobs", keys.Look, asJSON(s.listJobs)},
		{"GET /v1/fine_tuning/jobs/{id}", keys.Look, asJSON(s.getJob)},
		{"POST /v1/fine_tuning/jobs/{id}/cancel", keys.Train, asJSON(s.changeJob("cancel"))},
		{"POST /v1/fine_tuning/jobs/{id}/pause", keys.Train, asJSON(s.changeJob("pause"))},
		{"POST /v1/fine_tuning/jobs/{id}/resume", keys.Train, asJSON(s.changeJob("resume"))},
		{"GET /v1/fine_tuning/jobs/{id}/events", keys.Look, asJSON(s.listEvents)},
		{"GET /v1/fine_tuning/jobs/{id}/checkpoints", keys.Look, asJSON(s.listCheckpoints)},

		{"GET /{$}", keys.Look, s.pages.Runs},
		{"GET /page.js", keys.Look, s.pages.Script},
		{"GET /runs/{id}", keys.Look, s.pages.Run},
		{"GET /runs/{id}/report", keys.Train, s.pages.Report}, // it has examples of the data
		{"POST /runs/{id}", keys.Train, s.pages.Change},
		{"GET /compare", keys.Look, s.pages.Compare},
		{"GET /machines", keys.Look, s.pages.Machines},
		{"GET /try", keys.Look, s.pages.Try},
		{"POST /try", keys.Look, s.pages.Try},
		{"GET /new", keys.Train, s.pages.Preview},
		{"POST /files", keys.Train, s.pages.Upload},
		{"POST /new", keys.Train, s.pages.Start},
	}
}

// The limits of a request: for a file, and for anything else.
const (
	maxUpload, uploadTime = jobs.MaxFileSize + maxBody, time.Hour
	maxBody, bodyTime     = 1 << 20, time.Minute
	stallTime             = 20 * time.Second // without a byte
)

// handler returns the handler of all routes.
func (s *Server) handler() http.Handler {
	mux := http.NewServeMux()
	for _, rt := range append(s.routes(), route{"/", keys.Look, unknownRoute}) {
		mux.HandleFunc(rt.pattern, func(w http.ResponseWriter, r *http.Request) {
			setSafeHeaders(w.Header())
			err := s.admit(r, rt.role)
			if err == nil {
				err = rt.handle(w, limited(w, r))
			}
			if err != nil && r.Context().Err() != nil { // the client may still listen
				err = httperr.New(http.StatusRequestTimeout, "timeout", "the request has stalled, or was cancelled")
			}
			if err != nil {
				s.writeError(w, r, err)
			}
		})
	}
	return mux
}

func unknownRoute(_ http.ResponseWriter, r *http.Request) error {
	return httperr.New(http.StatusNotFound, "unknown_url", "this server has no %s %.200s", r.Method, r.URL.Path)
}

// limited limits the size of a request's body, and the time in which it must come.
func limited(w http.ResponseWriter, r *http.Request) *http.Request {
	size, timeout := int64(maxBody), bodyTime
	if strings.HasSuffix(r.Pattern, "/files") {
		size, timeout = maxUpload, uploadTime
	}
	if r.ContentLength != 0 {
		body := &timedBody{ReadCloser: r.Body, control: http.NewResponseController(w), end: time.Now().Add(timeout)}
		body.extend()
		r.Body = body
	}
	r.Body = http.MaxBytesReader(w, r.Body, size)
	return r
}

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

func (b *timedBody) extend() {
	_ = b.control.SetReadDeadline(time.Now().Add(min(stallTime, time.Until(b.end)))) // it fails only if the connection has ended
}

// asJSON returns a handler that answers with a value.
func asJSON(answer func(*http.Request) (any, error)) handler {
	return func(w http.ResponseWriter, r *http.Request) error {
		value, err := answer(r)
		if err != nil {
			return err
		}
		return writeJSON(w, http.StatusOK, value)
	}
}

func writeJSON(w http.ResponseWriter, status int, value any) error {
	text, err := json.Marshal(value)
	if err == nil {
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(status)
		_, _ = w.Write(append(text, '\n')) // the client is gone if this fails
	}
	return err
}

// writeError answers with an error: the API with an object, and else with a page.
func (s *Server) writeError(w http.ResponseWriter, r *http.Request, err error) {
	e := s.forClient(r, err)
	switch e.Status {
	case http.StatusUnauthorized:
		w.Header().Set("WWW-Authenticate", `Basic realm="carillon: any name, and an API key as the password"`)
	case http.StatusTooManyRequests:
		w.Header().Set("Retry-After", "1")
	case http.StatusConflict:
		w.Header().Set("X-Should-Retry", "false") // OpenAI's clients would
	}
	if strings.HasPrefix(r.URL.Path, "/v1/") {
		_ = writeJSON(w, e.Status, errorObject(e)) // it is only strings
	} else {
		s.pages.Error(w, e)
	}
}

// forClient returns an error as a client gets it. The operator is told of those that are the server's.
func (s *Server) forClient(r *http.Request, err error) httperr.Error {
	e := httperr.Of(err)
	if e.Status == http.StatusInternalServerError {
		s.env.Emit(run.Warning{Text: fmt.Sprintf("%s: %v", r.Pattern, err)})
	}
	e.Message = s.jobs.WithoutPaths(e.Message)
	return e
}

// object is a JSON object of the API.
type object = map[string]any

func errorObject(e httperr.Error) object {
	kind := "invalid_request_error"
	if e.Status == http.StatusInternalServerError {
		kind = "server_error"
	}
	return object{"error": object{"message": e.Message, "type": kind, "param": orNull(e.Param), "code": orNull(e.Code)}}
}

// orNull returns nil for a zero value.
func orNull[T comparable](value T) any {
	if value == *new(T) {
		return nil
	}
	return value
}
