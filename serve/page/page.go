// Package page is a server's web UI: runs and the queue, machines, starting a job, and trying a model.
//
// # How
//
// All HTML is made here, with the templates and charts of package report. page.js only lets a page follow a job, take
// a dropped file and stream a conversation; without it, links and forms still work.
//
// # Failure
//
// A handler that returns an error has written nothing, and its caller shows Error.
//
// # Who decides
//
// Package serve says who may see a page. Jobs and models are those of the API.
package page

import (
	"bytes"
	"embed"
	"html/template"
	"net/http"
	"strings"
	"sync"

	"carillon/run/report"
	"carillon/serve/httperr"
	"carillon/serve/jobs"
)

//go:embed *.html page.js
var files embed.FS

var templates = template.Must(report.Templates().ParseFS(files, "*.html"))

// Pages has a handler for each page. It is safe for concurrent use.
type Pages struct {
	jobs    *jobs.Queue
	devices func() string // of this machine
}

// New returns the pages of a queue and its models.
func New(q *jobs.Queue) *Pages {
	p := &Pages{jobs: q}
	p.devices = sync.OnceValue(p.findDevices)
	return p
}

// plainWords replaces what messages call the datasets of a recipe, which the pages never show.
var plainWords = strings.NewReplacer(
	"test_datasets[0]", "the validation file", "datasets[0]: ", "", "datasets[0].", "", "datasets[0]", "the file", "carillon.", "",
	"carillon: ", "", ", or to a file that ends in .jinja", "", "suffix: ", "name: ",
)

// plain returns a message for a page.
func (p *Pages) plain(message string) string { return plainWords.Replace(p.jobs.WithoutPaths(message)) }

func (p *Pages) allPlain(messages []string) (all []string) {
	for _, m := range messages {
		all = append(all, p.plain(m))
	}
	return all
}

// facts are what a template shows.
type facts = map[string]any

// show answers with a template.
func show(w http.ResponseWriter, status int, name string, f facts) error {
	var out bytes.Buffer
	if err := templates.ExecuteTemplate(&out, name, f); err != nil {
		return err
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.WriteHeader(status)
	_, _ = out.WriteTo(w) // the client is gone if this fails
	return nil
}

// Error shows an error.
func (p *Pages) Error(w http.ResponseWriter, e httperr.Error) {
	_ = show(w, e.Status, "error.html", facts{"Title": http.StatusText(e.Status), "Error": e.Message}) // the template has only strings
}

// Script answers with page.js.
func (p *Pages) Script(w http.ResponseWriter, r *http.Request) error {
	http.ServeFileFS(w, r, files, "page.js")
	return nil
}

// parseForm parses a request's form. An error is the client's fault.
func parseForm(r *http.Request) error {
	err := r.ParseForm()
	if err != nil && httperr.Of(err).Status == http.StatusInternalServerError {
		return httperr.Invalid("form", "%v", err)
	}
	return err
}
