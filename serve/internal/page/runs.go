package page

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"carillon"
	"carillon/job"
	"carillon/metrics"
	"carillon/run"
	"carillon/run/report"
	"carillon/serve/internal/httperr"
	"carillon/serve/internal/jobs"
)

// shownRun is a run as the pages show it. It is either a job of this server, or an external run: a run directory
// that the operator has passed to `carillon serve`.
type shownRun struct {
	ID     string
	Job    jobs.Job // zero for an external run
	Result jobs.Result
	Run    *carillon.Run // nil if the run was not opened, or has no directory yet

	Base string // the name of the base model
	File string // the names of the training files

	dir    string
	events []jobs.Event
}

// isJob reports whether s is a job of this server, as opposed to an external run.
func (s shownRun) isJob() bool { return s.Job.ID != "" }

// Name returns the run's display name.
func (s shownRun) Name() string { return cmp.Or(s.Job.Name(), s.ID) }

// Created returns the time at which the job was created. For an external run, it returns the time at which the run
// finished, or else was last started or stopped. The time is zero if an external run has been deleted.
func (s shownRun) Created() time.Time {
	if s.isJob() {
		return s.Job.Created
	}
	if s.Run != nil && !s.Run.Ended.IsZero() {
		return s.Run.Ended
	}

	info, err := os.Stat(filepath.Join(s.dir, run.RecordFile))
	if err != nil {
		return time.Time{}
	}
	return info.ModTime()
}

// Link returns the address of the run's page, relative to the home page.
func (s shownRun) Link() string { return "runs/" + url.PathEscape(s.ID) }

// Status describes the run's state and progress.
func (s shownRun) Status() string {
	if !s.isJob() && s.Run != nil {
		return string(s.Run.State)
	}

	if why := s.Job.Live.Waiting; why != "" && s.Job.State.IsInQueue() {
		return fmt.Sprintf("%s: %s", s.Job.State, why)
	}
	if live := s.Job.Live; live.Step != nil {
		return fmt.Sprintf("%s, step %d of %d", s.Job.State, live.Step.Step, live.Steps)
	}
	return cmp.Or(string(s.Job.State), "gone")
}

// Score returns the name and the value of the run's main metric, or "".
func (s shownRun) Score() string {
	h := s.Result.Headline
	if h == nil || h.Metric == "" {
		return ""
	}
	return metrics.Named(h.Metric).Name + " " + metrics.Named(h.Metric).Format(h.Value)
}

// verdict says in one sentence how a run has ended. It returns "" if there is neither a result nor a failure.
func (s shownRun) verdict() string {
	switch h := s.Result.Headline; {
	case s.Job.State == job.Failed:
		return "The job has failed."
	case s.Result.Method == "":
		return ""
	case h == nil:
		return "The model is trained, but has no score."
	case s.Result.Verdict != "":
		return "Verdict: " + s.Result.Verdict + "."
	}
	return fmt.Sprintf("The model is trained: %s.", s.Score())
}

// warnings returns the error of a failed job, the warnings of a result, or the warnings so far of an unfinished job.
func (s shownRun) warnings() []string {
	switch {
	case s.Job.Error != "":
		return []string{s.Job.Error}
	case s.Result.Method != "":
		// The run's advice may begin by quoting one of the warnings. The page shows the advice too, so omit that
		// warning here.
		return slices.DeleteFunc(slices.Clone(s.Result.Warnings), func(warning string) bool {
			return s.Run != nil && s.Run.Advice != nil && strings.HasPrefix(s.Run.Advice.Text, warning)
		})
	}
	return jobs.Warnings(s.events)
}

// adviceOf returns what a run's report advises, without the paths of the server.
func (p *Pages) adviceOf(s shownRun) (all []run.Advice) {
	if s.Run == nil {
		return nil
	}

	for _, advice := range s.Run.AllAdvice() {
		shown := run.Advice{Text: p.plain(advice.Text), Set: advice.Set}
		for _, argument := range advice.Command {
			shown.Command = append(shown.Command, p.jobs.Redactor.WithoutPaths(argument))
		}
		all = append(all, shown)
	}
	return all
}

// isLive reports whether the run's page may still change.
func (s shownRun) isLive() bool {
	if s.isJob() {
		return !s.Job.IsFinal()
	}
	return s.Run != nil && s.Run.State == job.Running
}

// Task returns the name of the run's task. s.Run must not be nil.
func (s shownRun) Task() string { return s.Run.Task.Wording().Name }

// Model returns the id under which the run's result is served, or "".
func (s shownRun) Model() string {
	switch {
	case s.Job.AdapterSHA256 != "":
		return s.Job.ModelID()
	case !s.isJob() && s.Run != nil && s.Run.Export != "":
		return s.ID
	}
	return ""
}

// all returns the jobs, the newest first, and then the external runs. It does not read their directories.
func (p *Pages) all() (all []shownRun) {
	for _, j := range slices.Backward(p.jobs.Queue.List()) {
		all = append(all, shownRun{ID: j.ID, Job: j, Result: j.Result, Base: j.Model, File: j.FileName, dir: p.jobs.RunDir(j.ID)})
	}
	for _, e := range p.jobs.Models.Runs() {
		all = append(all, shownRun{ID: e.ID, dir: e.Path})
	}
	return all
}

// opened returns s with the details from the run's directory, if the run has one.
func (p *Pages) opened(s shownRun) shownRun {
	s.Run, _ = carillon.OpenRun(s.dir)
	if s.isJob() || s.Run == nil {
		return s
	}

	if s.Run.Export != "" {
		s.Result = p.jobs.Results.Summarize(s.Run, nil)
	}

	recipe, _ := s.Run.Settings() // If the recipe cannot be read, the names stay empty.
	spec := recipe.Spec()

	var files []string
	for _, dataset := range spec.Datasets {
		files = append(files, displayName(dataset.Path))
	}
	s.File = strings.Join(files, ", ")
	s.Base = displayName(spec.BaseModel)
	return s
}

// displayName shortens an absolute path to its last element, and a Hugging Face name "org/model@rev" to "org/model".
func displayName(path string) string {
	if filepath.IsAbs(path) {
		return filepath.Base(path)
	}

	name, _, _ := strings.Cut(path, "@")
	return name
}

func (p *Pages) find(id string) (s shownRun, err error) {
	all := p.all()
	i := slices.IndexFunc(all, func(s shownRun) bool { return s.ID == id })
	if i < 0 {
		return s, httperr.NotFound("run", id)
	}

	s = p.opened(all[i])
	if s.isJob() {
		s.events, err = p.jobs.Queue.Events(id)
	}
	return s, err
}

// Run shows the page of a run, which keeps updating while the run trains.
func (p *Pages) Run(w http.ResponseWriter, r *http.Request) error {
	s, err := p.find(r.PathValue("id"))
	if err != nil {
		return err
	}

	var timeline run.Timeline
	if s.Run != nil {
		if timeline, err = s.Run.Timeline(); err != nil {
			return err
		}
	}

	curve := s.curve()
	f := facts{
		"Title":    s.Name(),
		"Run":      s,
		"Live":     s.isLive(),
		"Verdict":  s.verdict(),
		"Advice":   p.adviceOf(s),
		"Warnings": p.allPlain(s.warnings()),
		"Figures":  s.figures(curve),
		"Machines": p.allPlain(report.MachineChanges(curve, timeline)),
		"Messages": s.messages(),
	}
	f["Downloads"] = slices.DeleteFunc(slices.Clone(jobs.Downloads), func(d jobs.Download) bool {
		return !slices.Contains(s.Result.Downloads, d.Kind)
	})
	if len(curve) > 1 {
		if f["Curve"], err = report.Curve(thinned(curve)).WithMachines(curve, timeline).HTML(); err != nil {
			return err
		}
	}

	return show(w, r, http.StatusOK, "run.html", f)
}

// Report serves a run's report.html.
func (p *Pages) Report(w http.ResponseWriter, r *http.Request) error {
	s, err := p.find(r.PathValue("id"))
	if err != nil {
		return err
	}
	if s.Run == nil || s.Run.Files.Report == "" {
		return httperr.NotFound("report", s.ID)
	}

	text, err := p.jobs.Results.Report(s.Run)
	if err != nil {
		return err
	}

	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	_, _ = io.WriteString(w, text) // A write fails only if the client is gone.
	return nil
}

// Change cancels, pauses, resumes or deletes a job.
func (p *Pages) Change(w http.ResponseWriter, r *http.Request) (err error) {
	if err := parseForm(r); err != nil {
		return err
	}

	id := r.PathValue("id")
	next := ""
	if verb := r.PostForm.Get("verb"); verb == "delete" {
		err = p.jobs.Queue.Delete(r.Context(), id)
	} else {
		_, err = p.jobs.Queue.Change(r.Context(), id, verb)
		next = shownRun{ID: id}.Link()
	}
	if err != nil {
		return err
	}

	redirect(w, r, next)
	return nil
}
