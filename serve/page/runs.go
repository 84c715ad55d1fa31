package page

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"slices"

	"carillon"
	"carillon/run/report"
	"carillon/serve/httperr"
	"carillon/serve/jobs"
)

// shownRun is a job of this server, or a run that the operator has named.
type shownRun struct {
	ID     string
	Job    jobs.Job      // its ID is "" for the operator's
	Run    *carillon.Run // nil: it has no directory yet
	events []jobs.Event
}

// Name is what people call the run.
func (s shownRun) Name() string { return cmp.Or(s.Job.Suffix, s.ID) }

// Link is the address of its page.
func (s shownRun) Link() string { return "/runs/" + url.PathEscape(s.ID) }

// Status says how far the run is.
func (s shownRun) Status() string {
	if s.Job.ID == "" && s.Run != nil {
		return string(s.Run.State)
	}
	if live := s.Job.Live; live.Step != nil {
		return fmt.Sprintf("%s, step %d of %d", s.Job.State, live.Step.Step, live.Steps)
	}
	return cmp.Or(string(s.Job.State), "gone")
}

// Result is the run's headline, or "".
func (s shownRun) Result() string {
	if s.Run == nil || s.Run.Scores == nil {
		return ""
	}
	return s.Run.Scores.Main().String()
}

// Doubt says that the run's model has learned nothing or has diverged, or is "".
func (s shownRun) Doubt() string {
	if s.Run == nil || s.Run.Scores == nil {
		return ""
	}
	return s.Run.Scores.Main().Doubt()
}

// Task is the run's task in words. The run must have a directory.
func (s shownRun) Task() string { return report.TaskName(s.Run.Task) }

// Model is the id under which the run's result is served, or "".
func (s shownRun) Model() string {
	switch {
	case s.Job.AdapterSHA256 != "":
		return s.Job.ModelID()
	case s.Job.ID == "" && s.Run != nil && s.Run.Export != "":
		return s.ID
	}
	return ""
}

// all returns the jobs, the newest first, and then the operator's runs. It reads none.
func (p *Pages) all() (all []shownRun, dirs map[string]string) {
	dirs = map[string]string{}
	for _, j := range slices.Backward(p.jobs.Jobs()) {
		all = append(all, shownRun{ID: j.ID, Job: j})
		dirs[j.ID] = p.jobs.RunDir(j.ID)
	}
	for _, e := range p.jobs.Models.Runs() {
		all = append(all, shownRun{ID: e.ID})
		dirs[e.ID] = e.Path
	}
	return all, dirs
}

func (p *Pages) find(id string) (s shownRun, err error) {
	all, dirs := p.all()
	i := slices.IndexFunc(all, func(s shownRun) bool { return s.ID == id })
	if i < 0 {
		return s, httperr.NotFound("run", id)
	}
	s = all[i]
	s.Run, _ = carillon.OpenRun(dirs[id])
	if s.Job.ID != "" {
		s.events, err = p.jobs.Events(id)
	}
	return s, err
}

// maxListed is how many runs the list has. The API lists all.
const maxListed = 200

// Runs shows the queue and the runs.
func (p *Pages) Runs(w http.ResponseWriter, _ *http.Request) error {
	var queue, ended []shownRun
	all, dirs := p.all()
	for _, s := range all {
		if s.Job.ID != "" && !s.Job.IsFinal() {
			queue = slices.Insert(queue, 0, s)
		} else if len(ended) < maxListed || s.Job.ID == "" {
			s.Run, _ = carillon.OpenRun(dirs[s.ID]) // a job that has failed may have none
			ended = append(ended, s)
		}
	}
	return show(w, http.StatusOK, "runs.html", facts{
		"Title": "Runs", "Queue": queue, "Runs": ended, "More": len(all) - len(queue) - len(ended), "Live": true,
	})
}

// Run shows a run, and follows it while it trains.
func (p *Pages) Run(w http.ResponseWriter, r *http.Request) error {
	s, err := p.find(r.PathValue("id"))
	if err != nil {
		return err
	}
	curve := s.curve()
	f := facts{
		"Title": s.Name(), "Run": s, "Figures": s.figures(curve), "Timeline": s.timeline(), "Messages": s.messages(),
		"Live": s.Job.ID != "" && !s.Job.IsFinal(),
	}
	if len(curve) > 1 {
		if f["Curve"], err = report.Curve(thinned(curve)); err != nil {
			return err
		}
	}
	return show(w, http.StatusOK, "run.html", f)
}

// Report answers with a run's report.html.
func (p *Pages) Report(w http.ResponseWriter, r *http.Request) error {
	s, err := p.find(r.PathValue("id"))
	if err != nil {
		return err
	}
	if s.Run == nil || s.Run.Files.Report == "" {
		return httperr.NotFound("report", s.ID)
	}
	text, err := os.ReadFile(s.Run.Path(report.PageFile))
	if err == nil {
		w.Header().Set("Content-Type", "text/html; charset=utf-8")
		_, _ = w.Write(text) // the client is gone if this fails
	}
	return err
}

// Change cancels, pauses or resumes a job.
func (p *Pages) Change(w http.ResponseWriter, r *http.Request) error {
	j, err := p.jobs.Change(r.PathValue("id"), r.PostFormValue("verb"))
	if err == nil {
		http.Redirect(w, r, shownRun{ID: j.ID}.Link(), http.StatusSeeOther)
	}
	return err
}
