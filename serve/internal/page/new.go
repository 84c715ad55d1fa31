package page

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"

	"github.com/dustin/go-humanize"

	"carillon/job"
	"carillon/job/tasks"
	"carillon/launch/isolate"
	"carillon/run"
	"carillon/serve/internal/httperr"
	"carillon/serve/internal/jobs"
	"carillon/serve/internal/models"
)

// Upload stores a file that the user has dropped on the page, and redirects to its preview.
func (p *Pages) Upload(w http.ResponseWriter, r *http.Request) error {
	f, err := p.jobs.Files.Upload(r)
	if err != nil {
		return err
	}

	redirect(w, r, "new?file="+f.ID)
	return nil
}

// DeleteFile deletes an uploaded file.
func (p *Pages) DeleteFile(w http.ResponseWriter, r *http.Request) error {
	if err := p.jobs.Queue.DeleteFile(r.PathValue("id")); err != nil {
		return err
	}

	redirect(w, r, "new")
	return nil
}

// Preview shows the form for a new job. Once a file is chosen, it also shows the file's first records and the job's plan.
func (p *Pages) Preview(w http.ResponseWriter, r *http.Request) error {
	return p.showForm(w, r, r.URL.Query(), nil)
}

// Start starts the job of a form, and redirects to the job's page. If the job is refused, it shows the form again.
func (p *Pages) Start(w http.ResponseWriter, r *http.Request) error {
	if err := parseForm(r); err != nil {
		return err
	}

	request, err := requestOf(r.PostForm)
	if err != nil {
		return p.showForm(w, r, r.PostForm, err)
	}

	// Preview the job first, to find mistakes before it is queued. A preview has its own limits on memory and
	// columns. If it fails because of those, start the job anyway, since training may still succeed.
	preview, err := p.jobs.Worker.Preview(r.Context(), request)
	if err != nil && !preview.OverLimit {
		return p.showForm(w, r, r.PostForm, err)
	}

	j, err := p.jobs.Queue.Create(r.Context(), request)
	if err != nil {
		return p.showForm(w, r, r.PostForm, err)
	}

	redirect(w, r, shownRun{ID: j.ID}.Link())
	return nil
}

// showForm shows the form with the user's values. refused is the reason why the job was not started, or nil.
func (p *Pages) showForm(w http.ResponseWriter, r *http.Request, form url.Values, refused error) error {
	f := facts{
		"Title":   "New job",
		"Files":   p.jobs.Files.List(),
		"Models":  p.jobs.Models.List(),
		"Methods": job.Methods,
		"Form":    form,
	}
	if !form.Has("file") {
		if refused != nil {
			return refused
		}
		return show(w, r, http.StatusOK, "new.html", f)
	}

	file, err := p.jobs.Files.Get(form.Get("file"))
	if err != nil {
		return err
	}
	f["File"] = file

	preview, problem := p.preview(r, form)
	if r.Context().Err() != nil {
		return r.Context().Err()
	}

	// A refusal takes precedence over the preview's own error.
	status := http.StatusOK
	if refused != nil {
		problem = refused
		status = httperr.Of(refused).Status
	}

	if problem != nil {
		f["Error"] = p.plain(problem.Error())
	}
	if preview.OverLimit && refused == nil {
		f["Error"] = fmt.Sprint("There is no preview, but the job can be started. ", f["Error"])
	}
	if fixable, ok := errors.AsType[*job.Fixable](problem); ok {
		f["Fixes"] = fixesOf(form, fixable.Changes)
	}

	f["Preview"] = preview
	f["Columns"] = columnsOf(form, preview)
	f["Warnings"] = p.allPlain(preview.Warnings)
	f["Notes"] = p.allPlain(preview.Notes)
	if preview.Task != "" {
		f["Figures"] = []figure{
			{Name: "task", Value: preview.Task.Wording().Name},
			{Name: "training examples", Value: humanize.Comma(int64(preview.Train))},
			{Name: "validation examples", Value: humanize.Comma(int64(preview.Validation))},
			{Name: "memory needed", Value: humanize.Bytes(uint64(preview.Memory))},
		}
	}

	return show(w, r, status, "new.html", f)
}

// preview plans the job of a form. If the form names no model, it stores the first base model that suits the file in the
// form. If no model suits the file, the form and the results are those of the last one.
func (p *Pages) preview(r *http.Request, form url.Values) (preview isolate.Preview, err error) {
	candidates := []string{form.Get("model")}
	if !form.Has("model") {
		candidates = suggestedModels(p.jobs.Models.List())
	}

	for _, model := range candidates {
		form.Set("model", model)
		preview, err = p.previewModel(r, form)

		// A model does not suit the file if it could only learn to fill in masked words from it.
		suitsFile := err == nil && preview.Task != tasks.MaskedLM
		if suitsFile {
			return preview, nil
		}
	}
	return preview, err
}

// previewModel plans the job of a form that names a model. Even after an error, the preview may have the file's records.
func (p *Pages) previewModel(r *http.Request, form url.Values) (isolate.Preview, error) {
	request, formErr := requestOf(form)

	preview, err := p.jobs.Worker.Preview(r.Context(), request)
	if err != nil && httperr.Of(err).Param != "" {
		// A setting is wrong. Plan without the settings, so that the page can still show the file's records.
		preview, _ = p.jobs.Worker.Preview(r.Context(), jobs.Request{Model: request.Model, TrainingFile: request.TrainingFile})
	}

	if formErr != nil {
		return preview, formErr
	}
	return preview, err
}

// suggestedModels returns the IDs of the base models to try by default: the first encoder, because encoders
// classify best for their size, and then the first generative model. If all models are runs, it returns the first run.
func suggestedModels(all []models.Entry) (ids []string) {
	for _, encoder := range []bool{true, false} {
		i := slices.IndexFunc(all, func(e models.Entry) bool { return e.Encoder == encoder && !run.Is(e.Path) })
		if i >= 0 {
			ids = append(ids, all[i].ID)
		}
	}

	if ids == nil && len(all) > 0 {
		return []string{all[0].ID}
	}
	return ids
}
