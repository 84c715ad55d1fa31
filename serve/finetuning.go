package serve

import (
	"fmt"
	"io"
	"mime"
	"net/http"
	"strings"
	"time"

	"carillon"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/serve/internal/jobs"
	"carillon/train"
)

// This file implements https://platform.openai.com/docs/api-reference/files and .../fine-tuning.

// defaultPage is the length of a page of jobs, events or checkpoints, unless a request sets it.
const defaultPage = 20

func fileObject(f jobs.File) object {
	return object{
		"id":         f.ID,
		"object":     "file",
		"bytes":      f.Bytes,
		"created_at": f.Created.Unix(),
		"filename":   f.Name,
		"purpose":    f.Purpose(),
		"status":     "processed",
	}
}

func (s *Server) upload(r *http.Request) (any, error) {
	f, err := s.jobs.Files.Upload(r)
	return fileObject(f), err
}

func (s *Server) listFiles(r *http.Request) (any, error) {
	var all []object
	if purpose := r.URL.Query().Get("purpose"); purpose == "" || purpose == jobs.Purpose {
		for _, f := range s.jobs.Files.List() {
			all = append(all, fileObject(f))
		}
	}
	return pageOf(r, all, maxPage, "purpose")
}

func (s *Server) getFile(r *http.Request) (any, error) {
	f, content, err := s.jobs.Results.OpenFile(r.PathValue("id"))
	if err != nil {
		return nil, err
	}
	return fileObject(f), content.Close()
}

func (s *Server) fileContent(w http.ResponseWriter, r *http.Request) error {
	f, content, err := s.jobs.Results.OpenFile(r.PathValue("id"))
	if err != nil {
		return err
	}
	defer content.Close()

	// Force a download. If a browser displayed an uploaded HTML file, the file's scripts would run with the server's
	// origin, and could call the API as the user.
	w.Header().Set("Content-Type", "application/octet-stream")
	http.ServeContent(w, r, "", f.Created, content)
	return nil
}

func (s *Server) deleteFile(r *http.Request) (any, error) {
	id := r.PathValue("id")
	if err := s.jobs.Queue.DeleteFile(id); err != nil {
		return nil, err
	}
	return deletedObject("file", id), nil
}

// deletedObject returns the response to a successful deletion.
func deletedObject(kind, id string) object {
	return object{"id": id, "object": kind, "deleted": true}
}

// openAIStatus has OpenAI's name for each state of a job.
var openAIStatus = map[job.State]string{
	job.Queued:    "queued",
	job.Preparing: "validating_files",
	job.Held:      "paused",
	job.Waiting:   "queued",
	job.Running:   "running",
	job.Stopping:  "running",
	job.Stopped:   "paused",
	job.Paused:    "paused",
	job.Cancelled: "cancelled",
	job.Finished:  "succeeded",
	job.Failed:    "failed",
}

func jobObject(j jobs.Job) object {
	hyperparameters := j.Asked()
	if j.Chosen != nil {
		hyperparameters = *j.Chosen
	}

	seed := carillon.Recipe{}.Spec().Seed
	if j.Seed != nil {
		seed = *j.Seed
	}

	o := object{
		"id":                   j.ID,
		"object":               "fine_tuning.job",
		"organization_id":      "carillon",
		"model":                j.Model,
		"status":               openAIStatus[j.State],
		"created_at":           j.Created.Unix(),
		"finished_at":          nil,
		"estimated_finish":     nil,
		"fine_tuned_model":     nil,
		"error":                nil,
		"training_file":        j.TrainingFile,
		"validation_file":      orNull(j.ValidationFile),
		"result_files":         []string{},
		"integrations":         []string{},
		"hyperparameters":      &hyperparameters,
		"method":               j.MethodWith(hyperparameters),
		"seed":                 seed,
		"user_provided_suffix": orNull(j.Suffix),
		"metadata":             j.Metadata,
		"trained_tokens":       orNull(j.Tokens),
		"carillon": object{
			"keys":           j.Carillon,
			"adapter_sha256": orNull(j.AdapterSHA256),
			"created_by":     orNull(j.Key),
			"headline":       j.Result.Headline,
			"scores":         j.Result.Scores,
			"warnings":       append([]string{}, j.Result.Warnings...),
			"downloads":      append([]string{}, j.Result.Downloads...),
		},
	}

	if j.IsFinal() {
		o["finished_at"] = j.Finished.Unix()
	}
	switch {
	case j.Live.Left > 0:
		o["estimated_finish"] = time.Now().Add(j.Live.Left).Unix()
	case j.State == job.Finished:
		o["fine_tuned_model"] = j.ModelID()
		if j.AdapterSHA256 != "" {
			o["result_files"] = []string{j.ResultFile()}
		}
	case j.State == job.Failed:
		code := "server_error"
		if j.BadInput {
			code = "invalid_input"
		}
		o["error"] = object{"code": code, "message": j.Error, "param": nil}
	}
	return o
}

func (s *Server) createJob(r *http.Request) (any, error) {
	var request jobs.Request
	if err := decode(r, &request); err != nil {
		return nil, err
	}

	j, err := s.jobs.Queue.Create(r.Context(), request)
	return jobObject(j), err
}

func (s *Server) listJobs(r *http.Request) (any, error) {
	var all []object
	for _, j := range s.jobs.Queue.List() {
		if matchesMetadata(j, r) {
			all = append(all, jobObject(j))
		}
	}
	return pageOf(r, all, defaultPage, "metadata")
}

// matchesMetadata reports whether a job passes all of a request's filters of the form metadata[KEY]=VALUE. The filter
// metadata=null selects the jobs without metadata.
func matchesMetadata(j jobs.Job, r *http.Request) bool {
	for name, values := range r.URL.Query() {
		if name == "metadata" && len(j.Metadata) > 0 {
			return false
		}

		key, isKey := strings.CutPrefix(name, "metadata[")
		if isKey && j.Metadata[strings.TrimSuffix(key, "]")] != values[0] {
			return false
		}
	}
	return true
}

func (s *Server) getJob(r *http.Request) (any, error) {
	j, err := s.jobs.Queue.Get(r.PathValue("id"))
	return jobObject(j), err
}

func (s *Server) changeJob(verb string) func(*http.Request) (any, error) {
	return func(r *http.Request) (any, error) {
		j, err := s.jobs.Queue.Change(r.Context(), r.PathValue("id"), verb)
		return jobObject(j), err
	}
}

func (s *Server) deleteJob(r *http.Request) (any, error) {
	id := r.PathValue("id")
	if err := s.jobs.Queue.Delete(r.Context(), id); err != nil {
		return nil, err
	}
	return deletedObject("fine_tuning.job", id), nil
}

func (s *Server) download(w http.ResponseWriter, r *http.Request) error {
	return s.jobs.Results.Download(r.Context(), r.PathValue("id"), r.PathValue("kind"), func(name string) io.Writer {
		w.Header().Set("Content-Type", "application/octet-stream")
		w.Header().Set("Content-Disposition", mime.FormatMediaType("attachment", map[string]string{"filename": name}))
		return w
	})
}

func (s *Server) listEvents(r *http.Request) (any, error) {
	events, err := s.jobs.Queue.Events(r.PathValue("id"))
	if err != nil {
		return nil, err
	}

	all := make([]object, len(events))
	for i, e := range events {
		all[i] = object{
			"id":         fmt.Sprintf("ftevent-%s-%d", strings.TrimPrefix(r.PathValue("id"), "ftjob-"), i+1),
			"object":     "fine_tuning.job.event",
			"created_at": e.Time.Unix(),
			"level":      e.Level,
			"message":    e.Message,
			"type":       "message",
			"data":       object{},
		}
		if e.Step != nil {
			data := metricsObject(*e.Step)
			data["total_steps"] = e.Steps
			all[i]["type"] = "metrics"
			all[i]["data"] = data
		}
	}

	return pageOf(r, all, defaultPage)
}

func metricsObject(m train.Metrics) object {
	if name := m.LossName(); name == tasks.AsReward {
		o := object{"step": m.Step, "train_mean_reward": name.Of(m.Loss)}
		if m.EvalLoss != nil {
			o["full_valid_mean_reward"] = name.Of(*m.EvalLoss)
		}
		return o
	}

	return object{"step": m.Step, "train_loss": orNull(m.Loss), "full_valid_loss": m.EvalLoss}
}

func (s *Server) listCheckpoints(r *http.Request) (any, error) {
	id := r.PathValue("id")
	saved, err := s.jobs.Results.Checkpoints(r.Context(), id)
	if err != nil {
		return nil, err
	}

	all := make([]object, len(saved))
	for i, c := range saved {
		all[i] = object{
			"id":                          fmt.Sprintf("ftckpt-%s-%d", strings.TrimPrefix(id, "ftjob-"), c.Metrics.Step),
			"object":                      "fine_tuning.job.checkpoint",
			"created_at":                  c.Created.Unix(),
			"fine_tuning_job_id":          id,
			"fine_tuned_model_checkpoint": c.Model,
			"step_number":                 c.Metrics.Step,
			"metrics":                     metricsObject(c.Metrics),
		}
	}

	return pageOf(r, all, defaultPage)
}
