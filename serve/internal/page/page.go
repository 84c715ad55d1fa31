// Package page is a server's web UI: runs and the queue, machines, starting a job, and trying a model.
//
// # How
//
// All HTML is made here, with the templates and charts of package report. page.js only lets a page follow a job, take
// a dropped file and stream a conversation; without it, links and forms still work. All links are relative, because a proxy
// may show the pages under a path prefix that the server does not know.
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
	"carillon/serve/internal/httperr"
	"carillon/serve/internal/jobs"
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
func show(w http.ResponseWriter, r *http.Request, status int, name string, f facts) error {
	f["Root"] = rootFrom(r)

	var out bytes.Buffer
	if err := templates.ExecuteTemplate(&out, name, f); err != nil {
		return err
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.WriteHeader(status)
	_, _ = out.WriteTo(w) // the client is gone if this fails
	return nil
}

// rootFrom returns the link from a request's page to the first page. It ends with a slash.
func rootFrom(r *http.Request) string {
	depth := strings.Count(r.URL.EscapedPath(), "/") - 1
	if depth <= 0 {
		return "./"
	}
	return strings.Repeat("../", depth)
}

// redirect sends the browser to a link that is relative to the first page. http.Redirect would make that link absolute.
func redirect(w http.ResponseWriter, r *http.Request, link string) {
	w.Header().Set("Location", rootFrom(r)+link)
	w.WriteHeader(http.StatusSeeOther)
}

// Error shows an error.
func (p *Pages) Error(w http.ResponseWriter, r *http.Request, e httperr.Error) {
	_ = show(w, r, e.Status, "error.html", facts{"Title": http.StatusText(e.Status), "Error": e.Message}) // it has only strings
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
