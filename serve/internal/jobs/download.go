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
	"carillon/export"
	"carillon/export/gguf"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/run"
	"carillon/run/report"
	"carillon/serve/internal/httperr"
)

// Download is a kind of file that a client can download from a run.
type Download struct {
	Kind  string
	Title string

	suffix  string // the end of the file name
	applies func(*carillon.Run) bool
}

// Downloads lists all kinds of downloads.
var Downloads = []Download{
	{Kind: "adapter", Title: "Adapter", suffix: "-adapter.zip", applies: hasAdapter},
	{Kind: "model", Title: "Full model", suffix: "-model.zip", applies: hasFullModel},
	{Kind: "gguf", Title: "GGUF, for Ollama and llama.cpp", suffix: "-gguf.zip", applies: hasGGUF},
	{Kind: "report", Title: "Report", suffix: "-report.html", applies: hasReport},
	{Kind: "predictions", Title: "Validation predictions", suffix: "-predictions.csv", applies: hasPredictions},
}

func hasAdapter(r *carillon.Run) bool     { return !r.ExportsFullModel() }
func hasReport(r *carillon.Run) bool      { return r.Files.Report != "" }
func hasPredictions(r *carillon.Run) bool { return r.Files.Predictions != "" }

func hasFullModel(r *carillon.Run) bool {
	canMerge := slices.ContainsFunc(job.Methods, func(m job.Method) bool { return m.Name == r.Method && m.Merges })
	return r.ExportsFullModel() || canMerge
}

func hasGGUF(r *carillon.Run) bool {
	recipe, err := r.Settings()
	if err != nil {
		return false
	}
	if !hasFullModel(r) || r.Task.Output() != tasks.NextTokens {
		return false
	}

	base := recipe.Spec().BaseModel
	offline := carillon.Env{Offline: true}
	if err := offline.Locate(context.Background(), &base); err != nil {
		return false
	}
	return gguf.Check(base) == nil
}

// maxDownloads limits the concurrent downloads, because each may keep a merged model on the disk.
const maxDownloads = 6

// runOf opens the run with an id, and also returns its display name. The id names a job, or one of the runs that the
// server was started with.
func (rs *Results) runOf(id string) (r *carillon.Run, name string, err error) {
	j, err := rs.queue.Get(id)
	isJob := err == nil

	switch {
	case isJob && j.AdapterSHA256 != "":
		r, err = carillon.OpenRun(rs.config.RunDir(id))
		return r, cmp.Or(j.Suffix, id), err
	case isJob && j.State == job.Finished:
		return nil, "", httperr.Conflict("job %s has no result: its model was deleted", id)
	case isJob:
		return nil, "", httperr.Conflict("job %s has no result: it is %s", id, j.State)
	}

	for _, e := range rs.config.Models.Runs() {
		if e.ID == id {
			r, err = carillon.OpenRun(e.Path)
			return r, id, err
		}
	}

	return nil, "", httperr.NotFound("job", id)
}

// Download writes the download of the given kind for a run. It gets the destination by calling create with a file name.
// That call comes after all checks and after merging the model, so that their errors can still be sent to the client.
func (rs *Results) Download(ctx context.Context, id, kind string, create func(name string) io.Writer) error {
	r, runName, err := rs.runOf(id)
	if err != nil {
		return err
	}

	if kinds := downloadsOf(r); !slices.Contains(kinds, kind) {
		return httperr.Invalid("download", "%.40q; this job has %q", kind, kinds)
	}
	i := slices.IndexFunc(Downloads, func(d Download) bool { return d.Kind == kind })
	name := runName + Downloads[i].suffix

	free, err := rs.downloads.Take(ctx)
	if err != nil {
		return err
	}
	defer free()

	switch {
	case kind == "report":
		text, err := rs.Report(r)
		if err != nil {
			return err
		}
		_, err = io.WriteString(create(name), text)
		return err
	case kind == "predictions":
		return rs.copyFile(r.Path(run.PredictionsFile), func() (io.Writer, error) { return create(name), nil })
	case kind == "adapter", kind == "model" && r.ExportsFullModel():
		return rs.writeZip(create(name), r.Export, anyEnding)
	default:
		return rs.downloadMerged(ctx, id, r, kind == "gguf", func() io.Writer { return create(name) })
	}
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
func (rs *Results) Report(r *carillon.Run) (string, error) {
	text, err := os.ReadFile(r.Path(report.PageFile))
	return rs.redactor.WithoutPaths(string(text)), err
}

// downloadMerged exports a run as a full model in a child process, and writes the result as a zip file.
func (rs *Results) downloadMerged(ctx context.Context, id string, r *carillon.Run, asGGUF bool, create func() io.Writer) error {
	free, err := rs.scratch.helpers.Wait(ctx)
	if err != nil {
		return err
	}
	defer free()

	process, err := rs.scratch.newProcess(id, Request{}, rs.config.JobMemory/4)
	if err != nil {
		return err
	}
	defer os.RemoveAll(process.TempDir)

	format := carillon.Merged
	endings := []string{anyEnding}
	if asGGUF {
		format = carillon.GGUF
		endings = []string{".gguf", export.Modelfile, "WARNING.txt"}
	}

	// Only a few merges and previews may run at once. Free this one's slot as soon as the merge is done, so that a client
	// that downloads slowly does not block the others.
	dir, err := process.Merge(ctx, r.Dir, string(format))
	free()
	if err != nil {
		return err
	}
	return rs.writeZip(create(), dir, endings...)
}

// anyEnding makes writeZip archive all files.
const anyEnding = ""

// writeZip archives the files in a directory whose names have one of the endings. It does not compress them,
// because weights hardly shrink.
func (rs *Results) writeZip(out io.Writer, dir string, endings ...string) error {
	archive := zip.NewWriter(out)
	archive.RegisterCompressor(zip.Deflate, func(w io.Writer) (io.WriteCloser, error) {
		return flate.NewWriter(w, flate.NoCompression)
	})

	err := fs.WalkDir(os.DirFS(dir), ".", func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}

		matches := slices.ContainsFunc(endings, func(ending string) bool { return strings.HasSuffix(path, ending) })
		if d.IsDir() || !matches {
			return nil
		}

		return rs.copyFile(filepath.Join(dir, path), func() (io.Writer, error) {
			return archive.CreateHeader(&zip.FileHeader{Name: path, Method: zip.Deflate, Modified: time.Now()})
		})
	})
	if err != nil {
		return err
	}

	return archive.Close()
}

// filesWithPaths are the files of a result that can name the base model's directory, or an uploaded file.
var filesWithPaths = []string{"adapter_config.json", "carillon.json", "README.md", run.PredictionsFile}

// copyFile copies a file to the writer that create returns. If the file is one of filesWithPaths, the server's paths
// are removed from the copy.
func (rs *Results) copyFile(path string, create func() (io.Writer, error)) error {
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

	lines := bufio.NewReader(f)
	for {
		line, readErr := lines.ReadString('\n')
		if _, err := io.WriteString(out, rs.redactor.withoutInputPaths(line)); err != nil {
			return err
		}

		if readErr == io.EOF {
			return nil
		}
		if readErr != nil {
			return readErr
		}
	}
}
