package jobs

import (
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"carillon"
	"carillon/job/tasks"
	"carillon/metrics"
	"carillon/serve/internal/quota"
)

// Results serves what jobs have produced: summaries, reports, downloads and checkpoints. It is safe for concurrent use.
type Results struct {
	config    Config
	redactor  Redactor
	files     *FileStore
	queue     *Queue
	scratch   *scratchSpace
	downloads *quota.Slots
}

// Result summarizes a finished run for the API and the web UI.
type Result struct {
	Task        tasks.Task        `json:"task_type"`
	Method      string            `json:"method"`
	IsFullModel bool              `json:"full_model,omitempty"`
	Headline    *metrics.Headline `json:"headline,omitempty"` // nil if the model was not evaluated
	Verdict     string            `json:"verdict,omitempty"`  // a sentence that compares the model with its strongest baseline
	Scores      metrics.Values    `json:"scores,omitempty"`
	Warnings    []string          `json:"warnings,omitempty"`
	Downloads   []string          `json:"downloads,omitempty"` // what can be downloaded, such as "adapter" or "gguf"
}

// maxWarnings limits the warnings in a job's record. The job's events keep all of them.
const maxWarnings = 20

// Summarize returns the Result of a run, including the warnings among its job's events.
func (rs *Results) Summarize(r *carillon.Run, events []Event) Result {
	result := Result{Task: r.Task, Method: r.Method, IsFullModel: r.ExportsFullModel(), Downloads: downloadsOf(r)}

	var warnings []string
	if r.Scores != nil {
		result.Headline = new(r.Scores.Main())
		result.Scores = r.Scores.Values
		result.Verdict = r.Scores.Verdict()
		warnings = append(warnings, result.Headline.Doubt())
	}
	if r.NotEvaluated != "" {
		warnings = append(warnings, "the model was not evaluated: "+r.NotEvaluated)
	}

	for _, text := range slices.Concat(warnings, r.Warnings, Warnings(events)) {
		text = shorten(rs.redactor.WithoutPaths(text))
		if text != "" && !slices.Contains(result.Warnings, text) {
			result.Warnings = append(result.Warnings, text)
		}
	}

	if n := len(result.Warnings) - maxWarnings; n > 0 {
		result.Warnings = append(result.Warnings[:maxWarnings], fmt.Sprintf("the job's messages have %d more warnings", n))
	}
	return result
}

// Warnings returns the distinct warnings among events.
func Warnings(events []Event) (all []string) {
	for _, e := range events {
		if e.Level == "warn" && !slices.Contains(all, e.Message) {
			all = append(all, e.Message)
		}
	}
	return all
}

// resultPrefix begins the id of a job's result file, which lists its losses as CSV. Such a file is not stored, but
// generated whenever it is read.
const resultPrefix = "file-result-"

// ResultFile returns the id of the file with a job's losses.
func (j Job) ResultFile() string { return resultPrefix + j.ID }

// Purpose returns OpenAI's name for the kind of a file.
func (f File) Purpose() string {
	if strings.HasPrefix(f.ID, resultPrefix) {
		return "fine-tune-results"
	}
	return Purpose
}

// OpenFile opens an uploaded file or a job's ResultFile. A ResultFile exists only as long as the job's model does.
func (rs *Results) OpenFile(id string) (File, io.ReadSeekCloser, error) {
	j, _ := rs.queue.Get(strings.TrimPrefix(id, resultPrefix))
	if j.AdapterSHA256 != "" && id == j.ResultFile() {
		text, err := rs.stepMetrics(j)
		f := File{ID: id, Name: "step_metrics.csv", Bytes: int64(len(text)), Created: j.Finished}
		return f, textFile{Reader: strings.NewReader(text)}, err
	}

	f, err := rs.files.Get(id)
	if err != nil {
		return f, nil, err
	}
	content, err := os.Open(rs.files.path(f))
	return f, content, err
}

// stepMetrics returns a job's losses as CSV, with OpenAI's names of columns.
func (rs *Results) stepMetrics(j Job) (string, error) {
	r, err := carillon.OpenRun(rs.config.RunDir(j.ID))
	if err != nil {
		return "", err
	}
	curve, err := r.Curve()
	if err != nil {
		return "", err
	}

	name := r.Task.LossName()
	lines := []string{fmt.Sprintf("step,train_%s,valid_%[1]s\n", name)}
	for _, m := range curve {
		validation := ""
		if m.EvalLoss != nil {
			validation = fmt.Sprint(name.Of(*m.EvalLoss))
		}
		lines = append(lines, fmt.Sprintf("%d,%v,%s\n", m.Step, name.Of(m.Loss), validation))
	}
	return strings.Join(lines, ""), nil
}

type textFile struct{ *strings.Reader }

// Close implements io.Closer.
func (textFile) Close() error { return nil }
