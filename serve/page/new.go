package page

import (
	"cmp"
	"encoding/json"
	"net/http"
	"net/url"
	"strings"

	"go.yaml.in/yaml/v4"

	"carillon/job"
	"carillon/run"
	"carillon/serve/httperr"
	"carillon/serve/jobs"
)

// Upload stores a dropped file, and redirects to its preview.
func (p *Pages) Upload(w http.ResponseWriter, r *http.Request) error {
	f, err := p.jobs.Upload(r)
	if err == nil {
		http.Redirect(w, r, "/new?file="+f.ID, http.StatusSeeOther)
	}
	return err
}

// Preview shows the form for a job. With a file it also shows what carillon preview would.
func (p *Pages) Preview(w http.ResponseWriter, r *http.Request) (err error) {
	form, offered := r.URL.Query(), p.jobs.Models.List()
	f := facts{"Title": "New job", "Files": p.jobs.Files(), "Models": offered, "Methods": job.Methods, "Form": form}
	if form.Has("file") {
		if f["File"], err = p.jobs.File(form.Get("file")); err != nil {
			return err
		}
		for i := len(offered) - 1; i >= 0 && !form.Has("model"); i-- { // the last base model
			if !run.Is(offered[i].Path) {
				form.Set("model", offered[i].ID)
			}
		}
		if f["Preview"], err = p.preview(r, form); err != nil {
			f["Error"] = p.jobs.WithoutPaths(err.Error())
		}
	}
	return show(w, http.StatusOK, "new.html", f)
}

// previewRows is how many examples a preview has.
const previewRows = 3

func (p *Pages) preview(r *http.Request, form url.Values) (string, error) {
	free, err := p.previews.Take("previews")
	if err != nil {
		return "", err
	}
	defer free()
	request, err := requestOf(form)
	if err != nil {
		return "", err
	}
	return p.jobs.Preview(r.Context(), request, previewRows)
}

// Start starts the job of a form, and redirects to its page.
func (p *Pages) Start(w http.ResponseWriter, r *http.Request) error {
	if err := parseForm(r); err != nil {
		return err
	}
	request, err := requestOf(r.PostForm)
	if err != nil {
		return err
	}
	j, err := p.jobs.Create(request)
	if err == nil {
		http.Redirect(w, r, shownRun{ID: j.ID}.Link(), http.StatusSeeOther)
	}
	return err
}

// requestOf returns what a client of the API would send for a form.
func requestOf(form url.Values) (jobs.Request, error) {
	r := jobs.Request{Model: form.Get("model"), TrainingFile: form.Get("file"), Suffix: form.Get("name")}
	keys, dataset := map[string]any{}, map[string]any{}
	if err := yaml.Unmarshal([]byte(cmp.Or(strings.TrimSpace(form.Get("keys")), "{}")), &keys); err != nil || keys == nil {
		return r, httperr.Invalid("keys", "expected one key per line, such as num_epochs: 2")
	}
	if method := form.Get("method"); method != "" {
		keys["method"] = method
	}
	var inputs []string
	for column := range strings.SplitSeq(form.Get("input"), ",") {
		if name := strings.TrimSpace(column); name != "" {
			inputs = append(inputs, name)
		}
	}
	if inputs != nil {
		dataset["input"] = inputs
	}
	if column := strings.TrimSpace(form.Get("output")); column != "" {
		dataset["output"] = column
	}
	if len(dataset) > 0 {
		keys["dataset"] = dataset
	}
	text, err := json.Marshal(keys)
	if err != nil {
		return r, httperr.Invalid("keys", "%v", err)
	}
	return r, json.Unmarshal(text, &r.Carillon)
}
