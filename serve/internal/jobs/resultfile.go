package jobs

import (
	"fmt"
	"io"
	"os"
	"strings"

	"carillon"
)

// resultPrefix begins the id of the file with a job's losses. That file is generated from the job's run whenever it is read.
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

// OpenFile opens an uploaded file, or the ResultFile of a job that has its model.
func (q *Queue) OpenFile(id string) (File, io.ReadSeekCloser, error) {
	if j, _ := q.Job(strings.TrimPrefix(id, resultPrefix)); j.AdapterSHA256 != "" && id == j.ResultFile() {
		text, err := q.stepMetrics(j)
		return File{ID: id, Name: "step_metrics.csv", Bytes: int64(len(text)), Created: j.Finished}, textFile{Reader: strings.NewReader(text)}, err
	}
	f, err := q.File(id)
	if err != nil {
		return f, nil, err
	}
	content, err := os.Open(q.Path(f))
	return f, content, err
}

// stepMetrics returns a job's losses as CSV, with OpenAI's names of columns.
func (q *Queue) stepMetrics(j Job) (string, error) {
	r, err := carillon.OpenRun(q.RunDir(j.ID))
	if err != nil {
		return "", err
	}
	curve, err := r.Curve()
	name := r.Task.LossName()
	lines := []string{fmt.Sprintf("step,train_%s,valid_%[1]s\n", name)}
	for _, m := range curve {
		validation := ""
		if m.EvalLoss != nil {
			validation = fmt.Sprint(name.Of(*m.EvalLoss))
		}
		lines = append(lines, fmt.Sprintf("%d,%v,%s\n", m.Step, name.Of(m.Loss), validation))
	}
	return strings.Join(lines, ""), err
}

type textFile struct{ *strings.Reader }

// Close implements io.Closer.
func (textFile) Close() error { return nil }
