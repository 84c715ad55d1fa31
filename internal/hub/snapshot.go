package hub

import (
	"context"
	"crypto/sha1"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"carillon/internal/bounded"
	"carillon/internal/download"
	"carillon/internal/durable"
)

// file is a file of a repository.
type file struct {
	Path string `json:"path"`
	Type string `json:"type"` // file or directory
	Size int64  `json:"size"`
	OID  string `json:"oid"` // git's hash of the file
	LFS  *struct {
		OID string `json:"oid"` // SHA-256
	} `json:"lfs"` // for large files
}

// sum returns the file's hash, which is its name in the cache.
func (f file) sum() string {
	if f.LFS != nil {
		return f.LFS.OID
	}
	return f.OID
}

// newHash returns the hash function of sum.
func (f file) newHash() hash.Hash {
	if f.LFS != nil {
		return sha256.New()
	}
	h := gitHash{sha1.New(), f.Size}
	h.Reset()
	return h
}

// gitHash is git's hash of a file: SHA-1 of "blob SIZE\0" and the content.
type gitHash struct {
	hash.Hash
	size int64
}

func (h gitHash) Reset() {
	h.Hash.Reset()
	fmt.Fprintf(h.Hash, "blob %d\x00", h.size)
}

// Snapshot returns a folder with the files of a repository that want accepts, by their paths. Those that the cache
// lacks are fetched, unless one is longer than the limit for its kind, or they do not fit on the disk. Of a model's
// weights it takes only those that are read.
func (c Client) Snapshot(ctx context.Context, r Repo, want func(path string) bool) (dir string, err error) {
	if c.Offline {
		return c.cached(r, errors.New("HF_HUB_OFFLINE is set"), want)
	}
	commit, files, err := c.list(ctx, r)
	var refused *download.StatusError
	busy := errors.As(err, &refused) && (refused.Code >= 500 || refused.Code == http.StatusTooManyRequests)
	if err != nil && (refused == nil || busy) && ctx.Err() == nil {
		return c.cached(r, err, want)
	}
	if err != nil {
		return "", err
	}
	files = slices.DeleteFunc(files, func(f file) bool { return f.Type != "file" || !want(f.Path) })
	files, err = c.fetchUsed(ctx, r, commit, files)
	switch {
	case errors.As(err, &refused):
		return "", r.explain(c.Endpoint, err)
	case err != nil:
		return "", fmt.Errorf("fetch %s: %w", r.ID, err)
	case len(files) == 0:
		return "", fmt.Errorf("%s has no files of a known kind", r.ID)
	}
	return c.link(r, commit, files)
}

// fetchUsed checks the sizes of files, and fetches and returns those that are read.
func (c Client) fetchUsed(ctx context.Context, r Repo, commit string, files []file) (used []file, err error) {
	if err := checkSizes(r.Kind, files); err != nil {
		return nil, err
	}
	if r.Kind == Model {
		if err := c.checkConfig(ctx, r, commit, files); err != nil {
			return nil, err
		}
		if files, err = c.dropUnusedWeights(ctx, r, commit, files); err != nil {
			return nil, err
		}
	}
	return files, c.fetch(ctx, r, commit, files)
}

// cached returns the snapshot that the cache has of a revision. why is the reason for not using the hub.
func (c Client) cached(r Repo, why error, want func(path string) bool) (dir string, err error) {
	commit := r.Revision
	if text, err := bounded.ReadFile(filepath.Join(c.folder(r), "refs", filepath.FromSlash(r.Revision)), bounded.Config); err == nil {
		commit = strings.TrimSpace(string(text))
	}
	dir = filepath.Join(c.folder(r), "snapshots", commit)
	if _, err := os.Stat(dir); err != nil {
		return "", fmt.Errorf("%s cannot be fetched (%w), and is not in the cache %s; "+
			"download it on a machine with network access, and copy its folder %s into this cache",
			r.ID, why, c.Cache, filepath.Base(c.folder(r)))
	}
	err = filepath.WalkDir(dir, func(name string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			local, _ := filepath.Rel(dir, name)
			want(filepath.ToSlash(local))
		}
		return err
	})
	if err != nil {
		return "", err
	}
	fmt.Fprintf(c.Progress, "%v; using the cached %s\n", why, r.ID)
	return dir, nil
}

// list returns the commit of a revision, and its files.
func (c Client) list(ctx context.Context, r Repo) (commit string, files []file, err error) {
	var info struct {
		SHA string `json:"sha"`
	}
	base := fmt.Sprintf("%s/api/%s/%s", c.Endpoint, r.Kind, r.ID)
	if _, err := c.get(ctx, r, base+"/revision/"+url.PathEscape(r.Revision), &info); err != nil {
		return "", nil, err
	}
	if !isCommit.MatchString(info.SHA) {
		return "", nil, fmt.Errorf("%s: the hub returned an invalid commit %q", r.ID, info.SHA)
	}
	if files, err = c.pages(ctx, r, base+"/tree/"+info.SHA+"?recursive=true"); err != nil {
		return "", nil, err
	}
	for _, f := range files {
		if !filepath.IsLocal(f.Path) || !isSum.MatchString(f.sum()) || f.Size < 0 {
			return "", nil, fmt.Errorf("%s: the hub lists a file %q with the hash %q", r.ID, f.Path, f.sum())
		}
	}
	return info.SHA, files, nil
}

// Limits on a list of files, which a server could continue forever. The hub puts 1,000 files on a page, and asks
// for fewer than 100,000 in a repository.
const (
	maxPages = 2000
	maxFiles = 1000 * maxPages
)

// pages returns the files on the page at an address, and on all that follow it.
func (c Client) pages(ctx context.Context, r Repo, next string) (files []file, err error) {
	for n := 0; next != ""; n++ {
		if n == maxPages || len(files) > maxFiles {
			return nil, fmt.Errorf("%s: the list of files does not end; the limit is %d files on %d pages", r.ID, maxFiles, maxPages)
		}
		var page []file
		if next, err = c.get(ctx, r, next, &page); err != nil {
			return nil, err
		}
		files = append(files, page...)
	}
	return files, nil
}

var (
	isCommit = regexp.MustCompile(`^[0-9a-f]{40}$`)
	isSum    = regexp.MustCompile(`^([0-9a-f]{40}|[0-9a-f]{64})$`)
)

// link makes the snapshot's folder.
func (c Client) link(r Repo, commit string, files []file) (dir string, err error) {
	dir = filepath.Join(c.folder(r), "snapshots", commit)
	for _, f := range files {
		name := filepath.Join(dir, filepath.FromSlash(f.Path))
		if _, err := os.Stat(name); err == nil {
			continue
		}
		if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
			return "", err
		}
		target := path.Join(strings.Repeat("../", strings.Count(f.Path, "/")+2), "blobs", f.sum())
		if err := os.Symlink(target, name); err != nil && !errors.Is(err, fs.ErrExist) {
			return "", err
		}
	}
	if r.Revision == commit {
		return dir, nil
	}
	ref := filepath.Join(c.folder(r), "refs", filepath.FromSlash(r.Revision))
	if err := os.MkdirAll(filepath.Dir(ref), 0o755); err != nil {
		return "", err
	}
	return dir, durable.WriteFile(ref, []byte(commit), 0o644)
}
