package serve

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"carillon/run"
	"carillon/serve/internal/httperr"
	"carillon/serve/internal/quota"
	"carillon/serve/keys"
)

// handler answers a request. A returned error is sent to the client. If part of the response was already written, the
// connection is aborted instead.
type handler func(http.ResponseWriter, *http.Request) error

// route is a URL pattern with its handler, and the role that an API key needs for it.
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
		{"POST /v1/chat/completions", keys.Look, s.queued(s.streaming(s.chat))},
		{"POST /v1/completions", keys.Look, s.queued(s.streaming(s.complete))},
		{"POST /v1/responses", keys.Look, s.queued(s.streaming(s.respond))},
		{"POST /v1/embeddings", keys.Look, s.queued(asJSON(s.embed))},
		{"POST /v1/rerank", keys.Look, s.queued(asJSON(s.rerank))},
		{"POST /v1/predict", keys.Look, s.queued(asJSON(s.predict))},

		{"POST /v1/files", keys.Train, asJSON(s.upload)},
		{"GET /v1/files", keys.Look, asJSON(s.listFiles)},
		{"GET /v1/files/{id}", keys.Look, asJSON(s.getFile)},
		{"GET /v1/files/{id}/content", keys.Train, s.fileContent},
		{"DELETE /v1/files/{id}", keys.Train, asJSON(s.deleteFile)},

		{"POST /v1/fine_tuning/jobs", keys.Train, asJSON(s.createJob)},
		{"GET /v1/fine_tuning/jobs", keys.Look, asJSON(s.listJobs)},
		{"GET /v1/fine_tuning/jobs/{id}", keys.Look, asJSON(s.getJob)},
		{"DELETE /v1/fine_tuning/jobs/{id}", keys.Train, asJSON(s.deleteJob)},
		{"GET /v1/fine_tuning/jobs/{id}/download/{kind}", keys.Train, s.download},
		{"POST /v1/fine_tuning/jobs/{id}/cancel", keys.Train, asJSON(s.changeJob("cancel"))},
		{"POST /v1/fine_tuning/jobs/{id}/pause", keys.Train, asJSON(s.changeJob("pause"))},
		{"POST /v1/fine_tuning/jobs/{id}/resume", keys.Train, asJSON(s.changeJob("resume"))},
		{"GET /v1/fine_tuning/jobs/{id}/events", keys.Look, asJSON(s.listEvents)},
		{"GET /v1/fine_tuning/jobs/{id}/checkpoints", keys.Look, asJSON(s.listCheckpoints)},

		{"GET /health", keys.Anyone, asJSON(func(*http.Request) (any, error) { return object{"status": "ok"}, nil })},
		{"GET /metrics", keys.Look, s.monitor.serveMetrics},

		{"GET /{$}", keys.Look, s.pages.Runs},
		{"GET /page.js", keys.Look, s.pages.Script},
		{"GET /runs/{id}", keys.Look, s.pages.Run},
		{"GET /runs/{id}/report", keys.Train, s.pages.Report}, // A report quotes training data, which the role Look may not read.
		{"GET /runs/{id}/download/{kind}", keys.Train, s.download},
		{"POST /runs/{id}", keys.Train, s.pages.Change},
		{"GET /machines", keys.Look, s.pages.Machines},
		{"GET /try", keys.Look, s.pages.Try},
		{"POST /try", keys.Look, s.queued(s.pages.Try)},
		{"GET /new", keys.Train, s.pages.Preview},
		{"POST /files", keys.Train, s.pages.Upload},
		{"POST /files/{id}/delete", keys.Train, s.pages.DeleteFile},
		{"POST /new", keys.Train, s.pages.Start},
	}
}

// These limit the number of concurrent requests: in total, and of those that run a model. One client may use at most
// half of each limit.
const (
	maxRequests      = 256
	maxModelRequests = 32
)

// anyURL is the pattern that matches the requests that no route does.
const anyURL = "/"

// handler returns the handler of all routes.
func (s *Server) handler() http.Handler {
	mux := http.NewServeMux()
	for _, rt := range append(s.routes(), route{pattern: anyURL, role: keys.Look, handle: unknownRoute}) {
		mux.HandleFunc(rt.pattern, func(w http.ResponseWriter, r *http.Request) { s.serveRoute(w.(*timedWriter), r, rt) })
	}

	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.handling.RLock()
		defer s.handling.RUnlock()

		timeout := max(transferTime, s.config.RequestTimeout+stallTime)
		timed := &timedWriter{ResponseWriter: w, deadline: time.Now().Add(timeout)}

		// net/http writes the rest of its buffer after the handler returns. The last write deadline may have passed by
		// then, so set a new one.
		defer timed.extend()

		limitBody(w, r)
		setSafeHeaders(w.Header())
		isPreflight := s.access.allowOrigin(w.Header(), r)
		if isPreflight {
			w.WriteHeader(http.StatusNoContent)
			return
		}

		mux.ServeHTTP(timed, r)
	})
}

// serveRoute checks a request's API key, calls the route's handler, and reports any error to the client.
func (s *Server) serveRoute(w *timedWriter, r *http.Request, rt route) {
	began := time.Now()
	defer func() { s.monitor.observe(rt.pattern, w.status, began) }()

	// The client is identified even if it is refused, because the refusal is logged with the name of its API key.
	key, err := s.access.admit(r, rt.role)
	client := addressOf(r.RemoteAddr)
	if key.Name != "" {
		client = keys.Describe(key.Name)
	}
	r = r.WithContext(quota.WithClient(keys.With(r.Context(), key), client))

	switch {
	case err != nil:
		closeAfterResponse(w)
	case rt.role == keys.Anyone:
		closeAfterResponse(w)
		err = rt.handle(w, r)
	default:
		err = s.handleAdmitted(w, r, rt.handle)
	}
	if err == nil {
		return
	}

	// If the response has begun, abort the connection, so that the client does not take it for complete.
	if w.status != 0 {
		if r.Context().Err() == nil {
			s.env.Emit(run.Warning{Text: fmt.Sprintf("%s: the response is incomplete: %v", r.Pattern, err)})
		}
		panic(http.ErrAbortHandler)
	}

	s.writeError(w, r, err)
}

// closeAfterResponse keeps an unauthorized client from holding its connection open. net/http still reads the rest of
// the request's body before it closes the connection, so that read is limited to a second.
func closeAfterResponse(w http.ResponseWriter) {
	w.Header().Set("Connection", "close")
	_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(time.Second))
}

// handleAdmitted calls the handler of an authorized request. Meanwhile, the request counts towards maxRequests, and its
// connection cannot be evicted.
func (s *Server) handleAdmitted(w http.ResponseWriter, r *http.Request, handle handler) error {
	free, err := s.requests.Take(r.Context())
	if err != nil {
		w.Header().Set("Connection", "close")
		return err
	}
	defer free()

	s.connections.setBusy(r, true)
	defer s.connections.setBusy(r, false)
	return handle(w, r)
}

// queued wraps a handler that runs a model. Each request counts towards maxModelRequests until its response is written,
// and times out after Config.RequestTimeout.
func (s *Server) queued(handle handler) handler {
	return func(w http.ResponseWriter, r *http.Request) error {
		free, err := s.modelRequests.Take(r.Context())
		if err != nil {
			return err
		}
		defer free()

		ctx, cancel := context.WithTimeout(r.Context(), s.config.RequestTimeout)
		defer cancel()
		return handle(w, r.WithContext(ctx))
	}
}

func unknownRoute(_ http.ResponseWriter, r *http.Request) error {
	advice := ""
	if !isAPIPath(r.URL.Path) {
		advice = "; an API client's base_url must end in /v1"
	}
	return httperr.New(http.StatusNotFound, "unknown_url", "this server has no %s %.200s%s", r.Method, r.URL.Path, advice)
}

func isAPIPath(path string) bool { return strings.HasPrefix(path, "/v1/") }

// wantsJSON reports whether a request gets its errors as JSON instead of a page. An unknown URL gets a page only in a
// browser, because the request may come from an API client with a wrong base URL.
func wantsJSON(r *http.Request) bool {
	isBrowser := strings.Contains(r.Header.Get("Accept"), "text/html")
	return isAPIPath(r.URL.Path) || (r.Pattern == anyURL && !isBrowser)
}

// asJSON returns a handler that calls makeBody, and sends the result as JSON.
func asJSON(makeBody func(*http.Request) (any, error)) handler {
	return func(w http.ResponseWriter, r *http.Request) error {
		value, err := makeBody(r)
		if err != nil {
			return err
		}
		return writeJSON(w, http.StatusOK, value)
	}
}

func writeJSON(w http.ResponseWriter, status int, value any) error {
	text, err := json.Marshal(value)
	if err != nil {
		return err
	}

	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_, _ = w.Write(append(text, '\n')) // A write fails only if the client is gone.
	return nil
}

// writeError sends an error as a JSON object to an API client, and as a page to a browser.
func (s *Server) writeError(w http.ResponseWriter, r *http.Request, err error) {
	e := s.forClient(r, err)
	switch e.Status {
	case http.StatusUnauthorized:
		w.Header().Set("WWW-Authenticate", `Basic realm="carillon: any name, and an API key as the password"`)
	case http.StatusTooManyRequests:
		w.Header().Set("Retry-After", "1")
	case http.StatusConflict:
		// OpenAI's clients retry a conflict by default, which would only fail again.
		w.Header().Set("X-Should-Retry", "false")
	}

	if wantsJSON(r) {
		_ = writeJSON(w, e.Status, errorObject(e)) // Encoding strings cannot fail.
	} else {
		s.pages.Error(w, r, e)
	}
}

// forClient logs an error for the operator, and returns the version of it that the client may see.
func (s *Server) forClient(r *http.Request, err error) httperr.Error {
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		err = httperr.New(http.StatusRequestTimeout, "timeout",
			"the request has taken more than %v, which is the limit", s.config.RequestTimeout)
	case r.Context().Err() != nil:
		// The context ends when the client disconnects, but also when its request body arrives too slowly. In that case
		// the client may still be listening, so send a proper error.
		err = httperr.New(http.StatusRequestTimeout, "timeout", "the request has stalled, or was cancelled")
	}

	e := httperr.Of(err)
	if e.Status == http.StatusInternalServerError {
		s.env.Emit(run.Warning{Text: fmt.Sprintf("%s, %s: %v", r.Pattern, keys.Describe(keys.In(r.Context()).Name), err)})
	} else {
		s.monitor.logRefusal(r, e)
	}

	e.Message = s.jobs.Redactor.WithoutPaths(e.Message)
	return e
}

// object is a JSON object of the API.
type object = map[string]any

func errorObject(e httperr.Error) object {
	kind := "invalid_request_error"
	if e.Status >= http.StatusInternalServerError {
		kind = "server_error"
	}
	return object{"error": object{"message": e.Message, "type": kind, "param": orNull(e.Param), "code": orNull(e.Code)}}
}

// orNull returns nil for a zero value.
func orNull[T comparable](value T) any {
	var zero T
	if value == zero {
		return nil
	}
	return value
}
