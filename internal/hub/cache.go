package hub

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/gofrs/flock"

	"carillon/internal/bounded"
	"carillon/internal/durable"
	"carillon/internal/filesystem"
)

// Several users may share the cache, so these modes grant everything, and leave restrictions to the umask.
const (
	dirMode  = 0o777
	fileMode = 0o666
)

// writeFile replaces a file of the cache, and creates its directory.
func writeFile(path string, content io.Reader) error {
	if err := os.MkdirAll(filepath.Dir(path), dirMode); err != nil {
		return err
	}

	f, err := durable.CreateShared(path)
	if err != nil {
		return err
	}
	defer f.Cleanup()

	if _, err := io.Copy(f, content); err != nil {
		return err
	}
	return f.Replace()
}

func (c Client) refPath(r Repo) string {
	return filepath.Join(c.repoDir(r), "refs", filepath.FromSlash(r.Revision))
}

// readRef returns the commit that a revision had when it was last fetched, or "" if that is not known.
func (c Client) readRef(r Repo) string {
	if commitPattern.MatchString(r.Revision) {
		return r.Revision
	}

	text, _ := bounded.ReadFile(c.refPath(r), bounded.Config)
	return commitPattern.FindString(strings.TrimSpace(string(text)))
}

// saveRef writes the snapshot's commit to the cache's file refs/REVISION, unless the file already contains it.
func (s *Snapshot) saveRef() error {
	if s.client.readRef(s.repo) == s.commit {
		return nil
	}
	return writeFile(s.client.refPath(s.repo), strings.NewReader(s.commit))
}

// storedListing is the content of trees/COMMIT.json. The format belongs to huggingface_hub.
type storedListing struct {
	Version int                   `json:"format_version"`
	Files   map[string]storedFile `json:"files"` // by path
}

const listingVersion = 1

type storedFile struct {
	Size    int64  `json:"size"`
	OID     string `json:"blob_id"`
	SHA256  string `json:"lfs_sha256,omitempty"`
	LFSSize int64  `json:"lfs_size,omitempty"`
	XetHash string `json:"xet_hash,omitempty"`
}

func (c Client) listingPath(r Repo, commit string) string {
	return filepath.Join(c.repoDir(r), "trees", commit+".json")
}

// readListing reads the list of a commit's files from the cache. It returns an error if the list is missing or invalid.
func (c Client) readListing(r Repo, commit string) ([]file, error) {
	text, err := bounded.ReadFile(c.listingPath(r, commit), bounded.Config)
	if err != nil {
		return nil, err
	}

	var stored storedListing
	if err := json.Unmarshal(text, &stored); err != nil {
		return nil, err
	}
	if stored.Version != listingVersion {
		return nil, fmt.Errorf("the listing has version %d; expected %d", stored.Version, listingVersion)
	}

	var files []file
	for _, name := range slices.Sorted(maps.Keys(stored.Files)) {
		entry := stored.Files[name]
		f := file{Path: name, Size: entry.Size, OID: entry.OID, LFS: lfsInfo{OID: entry.SHA256, Size: entry.LFSSize}}
		if err := f.check(); err != nil {
			return nil, err
		}
		files = append(files, f)
	}
	return files, nil
}

// saveListing creates the snapshot's directory, and caches the list of the commit's files. It keeps a valid list that
// is already cached, and does nothing if the complete list is unknown.
func (s *Snapshot) saveListing() error {
	if s.listingErr != nil {
		return nil //nolint:nilerr // There is no list to save.
	}
	if err := os.MkdirAll(s.Dir, dirMode); err != nil {
		return err
	}
	if _, err := s.client.readListing(s.repo, s.commit); err == nil {
		return nil
	}

	stored := storedListing{Version: listingVersion, Files: map[string]storedFile{}}
	for _, f := range s.files {
		stored.Files[f.Path] = storedFile{Size: f.Size, OID: f.OID, SHA256: f.LFS.OID, LFSSize: f.LFS.Size, XetHash: f.XetHash}
	}

	text, err := json.Marshal(stored)
	if err != nil {
		return err
	}
	return writeFile(s.client.listingPath(s.repo, s.commit), bytes.NewReader(text))
}

const lockRetryInterval = 100 * time.Millisecond

// lock takes the same file locks that huggingface_hub takes to fetch these files. It takes them in the order of the
// files' hashes, so that two processes cannot deadlock.
func (s *Snapshot) lock(ctx context.Context, files []file) (unlock func(), err error) {
	dir := filepath.Join(s.client.Cache, ".locks", filepath.Base(s.client.repoDir(s.repo)))
	if err := os.MkdirAll(dir, dirMode); err != nil {
		return nil, err
	}

	var held []*flock.Flock
	unlock = func() {
		for _, lock := range held {
			_ = lock.Close()
		}
	}

	for _, f := range distinct(files) {
		// NFS grants an exclusive lock only on a file that is open for writing.
		lock := flock.New(filepath.Join(dir, f.sum()+".lock"), flock.SetFlag(os.O_CREATE|os.O_RDWR), flock.SetPermissions(fileMode))

		err := s.acquire(ctx, lock, f)
		if filesystem.LacksLocks(err) {
			// The attempt has created the lock file, so remove it. Where flock is unsupported, older versions of
			// huggingface_hub treat the mere existence of that file as a held lock, and would wait for it.
			_ = os.Remove(lock.Path())
		}
		if err != nil {
			unlock()
			return nil, err
		}
		held = append(held, lock)
	}
	return unlock, nil
}

// acquire takes the lock for one file. It tells the user if it has to wait.
func (s *Snapshot) acquire(ctx context.Context, lock *flock.Flock, f file) error {
	locked, err := lock.TryLock()
	if err != nil {
		return err
	}
	if locked {
		return nil
	}

	fmt.Fprintf(s.client.Progress, "waiting for another process that fetches %s of %s\n", f.Path, s.repo.ID)
	_, err = lock.TryLockContext(ctx, lockRetryInterval)
	return err
}

// link creates a symbolic link in the snapshot's directory to the file's content in blobs/. Where symbolic links
// are unavailable, it copies the content instead, or moves it if mayMove is set.
func (s *Snapshot) link(f file, mayMove bool) error {
	name := s.path(f)
	if err := os.MkdirAll(filepath.Dir(name), dirMode); err != nil {
		return err
	}

	if !s.client.noSymlinks {
		target, err := filepath.Rel(filepath.Dir(name), s.blob(f))
		if err != nil {
			return err
		}

		err = os.Symlink(target, name)
		if !filesystem.LacksLinks(err) {
			return err // The link was created, or has failed for another reason.
		}
	}

	if mayMove {
		return durable.Rename(s.blob(f), name)
	}

	blob, err := os.Open(s.blob(f))
	if err != nil {
		return err
	}
	defer blob.Close()
	return writeFile(name, blob)
}
