package page

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"

	"github.com/dustin/go-humanize"

	"carillon"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/run"
	"carillon/serve/internal/httperr"
	"carillon/serve/internal/jobs"
	"carillon/serve/models"
)

// Upload stores a dropped file, and redirects to its preview.
func (p *Pages) Upload(w http.ResponseWriter, r *http.Request) error {
	f, err := p.jobs.Upload(r)
	if err == nil {
		redirect(w, r, "new?file="+f.ID)
	}
	return err
}

// DeleteFile deletes an uploaded file.
func (p *Pages) DeleteFile(w http.ResponseWriter, r *http.Request) error {
	err := p.jobs.DeleteFile(r.PathValue("id"))
	if err == nil {
		redirect(w, r, "new")
	}
	return err
}

// Preview shows the form for a job. With a file it also shows its first records, and what the job would do.
func (p *Pages) Preview(w http.ResponseWriter, r *http.Request) error {
	return p.showForm(w, r, r.URL.Query(), nil)
}

// Start starts the job of a form, and redirects to its page. A mistake returns to the form.
func (p *Pages) Start(w http.ResponseWriter, r *http.Request) error {
	if err := parseForm(r); err != nil {
		return err
	}
	request, err := requestOf(r.PostForm)
	var preview carillon.Preview
	if err == nil {
		preview, err = p.jobs.Preview(r.Context(), request)
	}
	if err != nil && !preview.OverLimit {
		return p.showForm(w, r, r.PostForm, err)
	}
	j, err := p.jobs.Create(r.Context(), request)
	if err != nil {
		return p.showForm(w, r, r.PostForm, err)
	}
	redirect(w, r, shownRun{ID: j.ID}.Link())
	return nil
}

// showForm shows a form with the values that it had. refused is why its job was not started, or nil.
func (p *Pages) showForm(w http.ResponseWriter, r *http.Request, form url.Values, refused error) (err error) {
	f := facts{"Title": "New job", "Files": p.jobs.Files(), "Models": p.jobs.Models.List(), "Methods": job.Methods, "Form": form}
	status := http.StatusOK
	if refused != nil {
		status = httperr.Of(refused).Status
	}
	if !form.Has("file") {
		if refused != nil {
			return refused
		}
		return show(w, r, status, "new.html", f)
	}
	if f["File"], err = p.jobs.File(form.Get("file")); err != nil {
		return err
	}
	preview, err := p.preview(r, form)
	if r.Context().Err() != nil {
		return r.Context().Err()
	}
	if err = cmp.Or(refused, err); err != nil {
		f["Error"] = p.plain(err.Error())
	}
	if preview.OverLimit && refused == nil {
		f["Error"] = fmt.Sprint("There is no preview, but the job can be started. ", f["Error"])
	}
	if fixable, ok := errors.AsType[*job.Fixable](err); ok {
		f["Fixes"] = fixesOf(form, fixable.Changes)
	}
	f["Preview"], f["Columns"] = preview, columnsOf(form, preview)
	f["Warnings"], f["Notes"] = p.allPlain(preview.Warnings), p.allPlain(preview.Notes)
	if preview.Task != "" {
		f["Figures"] = []figure{
			{"task", preview.Task.Wording().Name}, {"training examples", humanize.Comma(int64(preview.Train))},
			{"validation examples", humanize.Comma(int64(preview.Validation))}, {"memory needed", humanize.Bytes(uint64(preview.Memory))},
		}
	}
	return show(w, r, status, "new.html", f)
}

// preview previews a form. Without a model, it chooses the first base model that can learn from the file.
func (p *Pages) preview(r *http.Request, form url.Values) (preview carillon.Preview, err error) {
	candidates := []string{form.Get("model")}
	if !form.Has("model") {
		candidates = suggestedModels(p.jobs.Models.List())
	}
	for _, model := range candidates {
		form.Set("model", model)
		request, mistake := requestOf(form)
		preview, err = p.jobs.Preview(r.Context(), request)
		if err != nil && httperr.Of(err).Param != "" { // the table is still wanted
			preview, _ = p.jobs.Preview(r.Context(), jobs.Request{Model: model, TrainingFile: request.TrainingFile})
		}
		if err = cmp.Or(mistake, err); err == nil && (preview.Task != tasks.MaskedLM || len(candidates) == 1) {
			break
		}
	}
	return preview, err
}

// suggestedModels returns an encoder, which classifies best for its size, and a model that generates text.
func suggestedModels(all []models.Entry) (ids []string) {
	for _, encoder := range []bool{true, false} {
		if i := slices.IndexFunc(all, func(e models.Entry) bool { return e.Encoder == encoder && !run.Is(e.Path) }); i >= 0 {
			ids = append(ids, all[i].ID)
		}
	}
	if ids == nil && len(all) > 0 {
		return []string{all[0].ID}
	}
	return ids
}
