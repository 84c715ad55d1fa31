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
	"sync"
	"time"

	"github.com/dustin/go-humanize"

	"carillon/internal/diskspace"
	"carillon/internal/durable"
	"carillon/serve/internal/httperr"
	"carillon/serve/internal/quota"
	"carillon/serve/keys"
)

// The limits of uploads.
const (
	MaxFileSize = 512 << 20 // bytes, as at OpenAI
	maxName     = 255       // bytes
	maxFiles    = 10_000
	maxUploads  = 8 // concurrent uploads
)

// Purpose is the only value that an upload may have in its field "purpose".
const Purpose = "fine-tune"

// File is an uploaded file.
type File struct {
	ID      string    `json:"id"`
	Name    string    `json:"name"`          // the file name that the client sent
	Key     string    `json:"key,omitempty"` // the name of the API key that has uploaded it
	Bytes   int64     `json:"bytes"`
	Created time.Time `json:"created"`
}

// FileStore keeps the uploaded files. It is safe for concurrent use. Files are deleted through Queue.DeleteFile,
// which knows whether a job still needs them.
type FileStore struct {
	config  Config
	uploads *quota.Slots
	ids     idSource

	mu    sync.Mutex // guards files
	files []File
}

// openFileStore reads the records of the files that were uploaded earlier.
func openFileStore(c Config) (*FileStore, error) {
	files, err := readRecords[File](c.fileDir(""))
	if err != nil {
		return nil, err
	}
	return &FileStore{config: c, uploads: quota.NewSlots("uploads", maxUploads), files: files}, nil
}

var notInName = regexp.MustCompile(`[^\pL\pN._-]+`)

// path returns the location of a file's content. The name on disk is the client's file name, sanitized and shortened.
// Its end is kept, because extensions such as ".csv.gz" determine the format.
func (s *FileStore) path(f File) string {
	const maxRunes = 60

	safe := []rune(notInName.ReplaceAllString(f.Name, "_"))
	tail := string(safe[max(0, len(safe)-maxRunes):])
	name := cmp.Or(strings.TrimLeft(tail, "."), "data")
	return filepath.Join(s.config.fileDir(f.ID), "content", name)
}

// Upload stores the field "file" of a multipart form. The form's field "purpose" must equal Purpose.
func (s *FileStore) Upload(r *http.Request) (f File, err error) {
	free, err := s.uploads.Take(r.Context())
	if err != nil {
		return f, err
	}
	defer free()

	size := r.ContentLength
	if size < 0 {
		size = MaxFileSize
	}
	if err := diskspace.Check(s.config.Dir, min(size, MaxFileSize), diskReserve); err != nil {
		return f, err
	}

	form, err := r.MultipartReader()
	if err != nil {
		return f, httperr.Invalid("file", "%v", err)
	}

	f = File{ID: s.ids.next("file"), Key: keys.In(r.Context()).Name, Created: time.Now()}
	dir := s.config.fileDir(f.ID)
	if err := s.readForm(form, &f); err != nil {
		return File{}, errors.Join(err, os.RemoveAll(dir))
	}
	if err := s.add(f); err != nil {
		return File{}, errors.Join(err, os.RemoveAll(dir))
	}
	return f, nil
}

// readForm stores the content of the form's file, and sets the name and the size in f.
func (s *FileStore) readForm(form *multipart.Reader, f *File) error {
	var purpose []byte
	for {
		part, err := form.NextPart()
		if err == io.EOF {
			break
		}
		if err != nil {
			return blameUpload(err)
		}

		switch {
		case part.FormName() == "purpose":
			purpose, err = io.ReadAll(io.LimitReader(part, 100))
		case part.FormName() == "file" && f.Name == "":
			err = s.writeContent(part, f)
		default:
			return httperr.Invalid(fmt.Sprintf("%.100s", part.FormName()), "not supported; expected one file and its purpose")
		}
		if err != nil {
			return blameUpload(err)
		}
	}

	if string(purpose) != Purpose {
		return httperr.Invalid("purpose", "%q; expected %s", purpose, Purpose)
	}
	if f.Bytes == 0 {
		return httperr.Invalid("file", "it is missing or empty")
	}
	return nil
}

// blameUpload gives an upload's error the HTTP status 400. It leaves disk errors and errors with a status unchanged.
func blameUpload(err error) error {
	_, isDisk := errors.AsType[*os.PathError](err)
	hasStatus := httperr.Of(err).Status != http.StatusInternalServerError
	if isDisk || hasStatus {
		return err
	}
	return httperr.Invalid("file", "the upload is incomplete: %v", err)
}

// writeContent writes a file's content into its directory. The file is not listed until add has written its record.
func (s *FileStore) writeContent(part *multipart.Part, f *File) error {
	f.Name = cmp.Or(part.FileName(), "upload")
	if len(f.Name) > maxName {
		return httperr.Invalid("file", "its name has %d bytes; expected at most %d", len(f.Name), maxName)
	}

	path := s.path(*f)
	if err := durable.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	out, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer out.Close()

	if f.Bytes, err = io.Copy(out, http.MaxBytesReader(nil, part, MaxFileSize)); err != nil {
		return err
	}
	return durable.SyncAll(filepath.Dir(path))
}

// add writes a file's record and lists the file, unless that would exceed the storage limits.
func (s *FileStore) add(f File) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	stored := f.Bytes
	for _, other := range s.files {
		stored += other.Bytes
	}
	if stored > s.config.UploadDisk || len(s.files) >= maxFiles {
		return httperr.New(http.StatusRequestEntityTooLarge, "storage_limit", "this server keeps at most %d files and %s: delete some",
			maxFiles, humanize.Bytes(uint64(s.config.UploadDisk)))
	}

	if err := durable.WriteJSON(filepath.Join(s.config.fileDir(f.ID), recordFile), f, 0o600); err != nil {
		return err
	}

	s.files = append(s.files, f)
	slices.SortFunc(s.files, func(a, b File) int { return cmp.Compare(a.ID, b.ID) })
	return nil
}

// List returns all files, the oldest first.
func (s *FileStore) List() []File {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.files)
}

// Get returns the file with an id.
func (s *FileStore) Get(id string) (File, error) {
	for _, f := range s.List() {
		if f.ID == id {
			return f, nil
		}
	}
	return File{}, httperr.NotFound("file", id)
}

// remove deletes a file. It removes the record first: if the server crashes midway, its next start finds a directory
// without a record, and deletes the rest.
func (s *FileStore) remove(id string) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	if err := os.Remove(filepath.Join(s.config.fileDir(id), recordFile)); err != nil {
		return fmt.Errorf("delete file %s: %w", id, err)
	}

	s.files = slices.DeleteFunc(s.files, func(f File) bool { return f.ID == id })
	return os.RemoveAll(s.config.fileDir(id))
}
