// Package page is a server's web UI: runs and the queue, machines, starting a job, and trying a model.
//
// All HTML is rendered on the server, with the templates and charts of package report. page.js only adds live
// updates, drag-and-drop uploads and streamed chat. Links and forms work without it. All links are relative,
// because a proxy may serve the pages under a path prefix that the server does not know.
//
// A handler that returns an error has written nothing, and its caller shows the error with Pages.Error. Package serve
// decides who may see a page.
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
	jobs    *jobs.Service
	devices func() string // describes the devices of this machine
}

// New returns the pages for a server's jobs and models.
func New(service *jobs.Service) *Pages {
	p := &Pages{jobs: service}
	p.devices = sync.OnceValue(p.findDevices)
	return p
}

// plainWords replaces or removes the parts of a message that refer to recipe keys, such as "datasets[0]". A user
// of the pages fills in a form and never sees the recipe, so these keys would mean nothing to them.
var plainWords = strings.NewReplacer(
	"test_datasets[0]", "the validation file",
	"datasets[0]: ", "",
	"datasets[0].", "",
	"datasets[0]", "the file",
	"carillon.", "",
	"carillon: ", "",
	", or to a file that ends in .jinja", "",
	"suffix: ", "name: ",
)

// plain returns a message without the server's paths and without recipe terms.
func (p *Pages) plain(message string) string {
	return plainWords.Replace(p.jobs.Redactor.WithoutPaths(message))
}

func (p *Pages) allPlain(messages []string) (all []string) {
	for _, m := range messages {
		all = append(all, p.plain(m))
	}
	return all
}

// facts holds the data that is passed to a template.
type facts = map[string]any

// show renders a template as the response.
func show(w http.ResponseWriter, r *http.Request, status int, name string, f facts) error {
	f["Root"] = rootFrom(r)

	var out bytes.Buffer
	if err := templates.ExecuteTemplate(&out, name, f); err != nil {
		return err
	}

	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.WriteHeader(status)
	_, _ = out.WriteTo(w) // A write fails only if the client is gone.
	return nil
}

// rootFrom returns the relative link from a request's page to the home page. The link ends with a slash.
func rootFrom(r *http.Request) string {
	depth := strings.Count(r.URL.EscapedPath(), "/") - 1
	if depth <= 0 {
		return "./"
	}
	return strings.Repeat("../", depth)
}

// redirect sends the browser to a link that is relative to the home page. http.Redirect would make that link absolute.
func redirect(w http.ResponseWriter, r *http.Request, link string) {
	w.Header().Set("Location", rootFrom(r)+link)
	w.WriteHeader(http.StatusSeeOther)
}

// Error shows an error.
func (p *Pages) Error(w http.ResponseWriter, r *http.Request, e httperr.Error) {
	// The template cannot fail, because it shows only strings.
	_ = show(w, r, e.Status, "error.html", facts{"Title": http.StatusText(e.Status), "Error": e.Message})
}

// Script serves page.js.
func (p *Pages) Script(w http.ResponseWriter, r *http.Request) error {
	http.ServeFileFS(w, r, files, "page.js")
	return nil
}

// parseForm parses a request's form. It reports a malformed form as a client error instead of as status 500.
func parseForm(r *http.Request) error {
	err := r.ParseForm()
	if err != nil && httperr.Of(err).Status == http.StatusInternalServerError {
		return httperr.Invalid("form", "%v", err)
	}
	return err
}
