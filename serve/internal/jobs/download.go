package jobs

import (
	"archive/zip"
	"bufio"
	"cmp"
	"compress/flate"
	"context"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"carillon"
	"carillon/internal/model/gguf"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/model/export"
	"carillon/run"
	"carillon/run/report"
	"carillon/serve/internal/httperr"
)

// Download is something that a client can take from a run.
type Download struct {
	Kind, Title string
	suffix      string // of the file's name
	applies     func(*carillon.Run) bool
}

// Downloads are all kinds of downloads.
var Downloads = []Download{
	{Kind: "adapter", Title: "Adapter", suffix: "-adapter.zip", applies: func(r *carillon.Run) bool { return !r.ExportsFullModel() }},
	{Kind: "model", Title: "Full model", suffix: "-model.zip", applies: hasFullModel},
	{Kind: "gguf", Title: "GGUF, for Ollama and llama.cpp", suffix: "-gguf.zip", applies: hasGGUF},
	{Kind: "report", Title: "Report", suffix: "-report.html", applies: func(r *carillon.Run) bool { return r.Files.Report != "" }},
	{Kind: "predictions", Title: "Validation predictions", suffix: "-predictions.csv", applies: func(r *carillon.Run) bool { return r.Files.Predictions != "" }},
}

func hasFullModel(r *carillon.Run) bool {
	return r.ExportsFullModel() || slices.ContainsFunc(job.Methods, func(m job.Method) bool { return m.Name == r.Method && m.Merges })
}

func hasGGUF(r *carillon.Run) bool {
	recipe, err := r.Settings()
	if err != nil || !hasFullModel(r) || r.Task.Output() != tasks.NextTokens {
		return false
	}
	base := recipe.Spec().BaseModel
	return carillon.Env{Offline: true}.Locate(context.Background(), &base) == nil && gguf.Check(base) == nil
}

// maxDownloads is how many downloads may be under way, each with a merged model on the disk.
const maxDownloads = 6

// RunOf returns the run of a job, or one that the operator has named, and what people call it.
func (q *Queue) RunOf(id string) (r *carillon.Run, name string, err error) {
	if j, err := q.Job(id); err == nil {
		if j.AdapterSHA256 == "" && j.State == job.Finished {
			return nil, "", httperr.Conflict("job %s has no result: its model was deleted", id)
		}
		if j.AdapterSHA256 == "" {
			return nil, "", httperr.Conflict("job %s has no result: it is %s", id, j.State)
		}
		r, err = carillon.OpenRun(q.RunDir(id))
		return r, cmp.Or(j.Suffix, id), err
	}
	for _, e := range q.Models.Runs() {
		if e.ID == id {
			r, err = carillon.OpenRun(e.Path)
			return r, id, err
		}
	}
	return nil, "", httperr.NotFound("job", id)
}

// Download writes one of a run's Downloads. It calls create with the file's name when nothing but reading and writing is left.
func (q *Queue) Download(ctx context.Context, id, kind string, create func(name string) io.Writer) error {
	r, name, err := q.RunOf(id)
	if err != nil {
		return err
	}
	if kinds := downloadsOf(r); !slices.Contains(kinds, kind) {
		return httperr.Invalid("download", "%.40q; this job has %q", kind, kinds)
	}
	name += Downloads[slices.IndexFunc(Downloads, func(d Download) bool { return d.Kind == kind })].suffix
	free, err := q.downloads.Take(ctx)
	if err != nil {
		return err
	}
	defer free()
	switch {
	case kind == "report":
		text, err := q.Report(r)
		if err == nil {
			_, err = io.WriteString(create(name), text)
		}
		return err
	case kind == "predictions":
		return q.copyFile(r.Path(run.PredictionsFile), func() (io.Writer, error) { return create(name), nil })
	case kind == "adapter", kind == "model" && r.ExportsFullModel():
		return q.writeZip(create(name), r.Export, "")
	}
	return q.downloadMerged(ctx, id, r, kind == "gguf", func() io.Writer { return create(name) })
}

func downloadsOf(r *carillon.Run) (kinds []string) {
	for _, d := range Downloads {
		if r.Export != "" && d.applies(r) {
			kinds = append(kinds, d.Kind)
		}
	}
	return kinds
}

// Report returns a run's report.html, without the paths of the server.
func (q *Queue) Report(r *carillon.Run) (string, error) {
	text, err := os.ReadFile(r.Path(report.PageFile))
	return q.WithoutPaths(string(text)), err
}

func (q *Queue) downloadMerged(ctx context.Context, id string, r *carillon.Run, asGGUF bool, create func() io.Writer) error {
	free, err := q.helpers.Wait(ctx)
	if err != nil {
		return err
	}
	defer free()
	w, err := q.newWorker(id, Request{}, q.JobMemory/4)
	if err != nil {
		return err
	}
	defer os.RemoveAll(w.TempDir) // else the next start of the server does it

	format := carillon.Merged
	endings := []string{""}
	if asGGUF {
		format = carillon.GGUF
		endings = []string{".gguf", export.Modelfile, "WARNING.txt"}
	}

	dir, err := w.Merge(ctx, r.Dir, format)
	free() // a slow client keeps only the files
	if err != nil {
		return err
	}
	return q.writeZip(create(), dir, endings...)
}

// writeZip writes the files of a folder whose names have one of the endings. Weights hardly compress, so none is.
func (q *Queue) writeZip(out io.Writer, dir string, endings ...string) error {
	archive := zip.NewWriter(out)
	archive.RegisterCompressor(zip.Deflate, func(w io.Writer) (io.WriteCloser, error) { return flate.NewWriter(w, flate.NoCompression) })
	err := fs.WalkDir(os.DirFS(dir), ".", func(path string, d fs.DirEntry, err error) error {
		matches := slices.ContainsFunc(endings, func(ending string) bool { return strings.HasSuffix(path, ending) })
		if err != nil || d.IsDir() || !matches {
			return err
		}
		return q.copyFile(filepath.Join(dir, path), func() (io.Writer, error) {
			return archive.CreateHeader(&zip.FileHeader{Name: path, Method: zip.Deflate, Modified: time.Now()})
		})
	})
	if err != nil {
		return err
	}
	return archive.Close()
}

// filesWithPaths are the files of a result that can name the base model's folder, or an uploaded file.
var filesWithPaths = []string{"adapter_config.json", "carillon.json", "README.md", run.PredictionsFile}

func (q *Queue) copyFile(path string, create func() (io.Writer, error)) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	out, err := create()
	if err != nil {
		return err
	}
	if !slices.Contains(filesWithPaths, filepath.Base(path)) {
		_, err = io.Copy(out, f)
		return err
	}
	for lines := bufio.NewReader(f); ; {
		line, readErr := lines.ReadString('\n')
		if _, err := io.WriteString(out, q.withoutInputPaths(line)); err != nil || readErr == io.EOF {
			return err
		}
		if readErr != nil {
			return readErr
		}
	}
}
