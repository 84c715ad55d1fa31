package jobs

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"mime/multipart"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"carillon/internal/diskspace"
	"carillon/internal/durable"
	"carillon/serve/internal/httperr"
	"carillon/serve/keys"
)

// The limits of uploads.
const (
	MaxFileSize = 512 << 20 // bytes, as at OpenAI
	maxName     = 255       // bytes
	maxFiles    = 10_000
	maxUploads  = 8 // at the same time
)

// Purpose is the only one that a file can have.
const Purpose = "fine-tune"

// File is an uploaded file.
type File struct {
	ID      string    `json:"id"`
	Name    string    `json:"name"`          // as the client has given it
	Key     string    `json:"key,omitempty"` // the name of the API key that has uploaded it
	Bytes   int64     `json:"bytes"`
	Created time.Time `json:"created"`
}

var notInName = regexp.MustCompile(`[^\pL\pN._-]+`)

// Path returns where a file's content is. It keeps the extensions of the name, which say the format.
func (q *Queue) Path(f File) string {
	name := []rune(notInName.ReplaceAllString(f.Name, "_"))
	return filepath.Join(q.fileDir(f.ID), "content", cmp.Or(strings.TrimLeft(string(name[max(0, len(name)-60):]), "."), "data"))
}

func (q *Queue) fileDir(id string) string { return filepath.Join(q.Dir, "files", id) }

// Upload stores the part file of a request's form, whose part purpose must be Purpose.
func (q *Queue) Upload(r *http.Request) (f File, err error) {
	free, err := q.uploads.Take(r.Context())
	if err != nil {
		return f, err
	}
	defer free()
	size := r.ContentLength
	if size < 0 {
		size = MaxFileSize
	}
	if err := diskspace.Check(q.Dir, min(size, MaxFileSize), diskReserve); err != nil {
		return f, err
	}
	form, err := r.MultipartReader()
	if err != nil {
		return f, httperr.Invalid("file", "%v", err)
	}
	q.mu.Lock()
	f = File{ID: q.newID("file"), Key: keys.In(r.Context()).Name, Created: time.Now()}
	q.mu.Unlock()
	if err = q.readForm(form, &f); err == nil {
		err = q.addFile(f)
	}
	if err != nil {
		return File{}, errors.Join(err, os.RemoveAll(q.fileDir(f.ID)))
	}
	return f, nil
}

func (q *Queue) readForm(form *multipart.Reader, f *File) error {
	var purpose []byte
	for {
		part, err := form.NextPart()
		switch {
		case err == io.EOF && string(purpose) != Purpose:
			return httperr.Invalid("purpose", "%q; expected %s", purpose, Purpose)
		case err == io.EOF && f.Bytes == 0:
			return httperr.Invalid("file", "it is missing or empty")
		case err == io.EOF:
			return nil
		case err != nil:
		case part.FormName() == "purpose":
			purpose, err = io.ReadAll(io.LimitReader(part, 100))
		case part.FormName() == "file" && f.Name == "":
			err = q.store(part, f)
		default:
			return httperr.Invalid(fmt.Sprintf("%.100s", part.FormName()), "not supported; expected one file and its purpose")
		}
		if err != nil {
			return blameUpload(err)
		}
	}
}

// blameUpload returns the error of an upload. It is the client's fault, unless it comes from the disk.
func blameUpload(err error) error {
	if _, isDisk := errors.AsType[*os.PathError](err); isDisk || httperr.Of(err).Status != http.StatusInternalServerError {
		return err
	}
	return httperr.Invalid("file", "the upload is incomplete: %v", err)
}

// store writes a file's content into its folder, which counts only once it has a record.
func (q *Queue) store(part *multipart.Part, f *File) error {
	f.Name = cmp.Or(part.FileName(), "upload")
	if len(f.Name) > maxName {
		return httperr.Invalid("file", "its name has %d bytes; expected at most %d", len(f.Name), maxName)
	}
	if err := durable.MkdirAll(filepath.Dir(q.Path(*f)), 0o700); err != nil {
		return err
	}
	out, err := os.OpenFile(q.Path(*f), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer out.Close()
	if f.Bytes, err = io.Copy(out, http.MaxBytesReader(nil, part, MaxFileSize)); err != nil {
		return err
	}
	return durable.SyncAll(filepath.Dir(q.Path(*f)))
}

func (q *Queue) addFile(f File) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	stored := f.Bytes
	for _, other := range q.files {
		stored += other.Bytes
	}
	if stored > q.UploadDisk || len(q.files) >= maxFiles {
		return httperr.New(http.StatusRequestEntityTooLarge, "storage_limit", "this server keeps at most %d files and %s: delete some",
			maxFiles, humanize.Bytes(uint64(q.UploadDisk)))
	}
	if err := durable.WriteJSON(filepath.Join(q.fileDir(f.ID), recordFile), f, 0o600); err != nil {
		return err
	}
	q.files = append(q.files, f)
	slices.SortFunc(q.files, func(a, b File) int { return cmp.Compare(a.ID, b.ID) })
	return nil
}

// Files returns all files, the oldest first.
func (q *Queue) Files() []File {
	q.mu.Lock()
	defer q.mu.Unlock()
	return slices.Clone(q.files)
}

// File returns the file with an id.
func (q *Queue) File(id string) (File, error) { return findFile(q.Files(), id) }

func findFile(all []File, id string) (File, error) {
	if i := slices.IndexFunc(all, func(f File) bool { return f.ID == id }); i >= 0 {
		return all[i], nil
	}
	return File{}, httperr.NotFound("file", id)
}

// DeleteFile deletes a file, unless a job still needs it.
func (q *Queue) DeleteFile(id string) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	if _, err := findFile(q.files, id); err != nil {
		return err
	}
	for _, j := range q.jobs {
		if !j.IsFinal() && (j.TrainingFile == id || j.ValidationFile == id) {
			return httperr.Conflict("job %s still needs file %s: wait for it to finish, or cancel it", j.ID, id)
		}
	}
	if err := os.Remove(filepath.Join(q.fileDir(id), recordFile)); err != nil {
		return fmt.Errorf("delete file %s: %w", id, err)
	}
	q.files = slices.DeleteFunc(q.files, func(f File) bool { return f.ID == id })
	return os.RemoveAll(q.fileDir(id))
}
