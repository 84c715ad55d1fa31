package hub

import (
	"bytes"
	"context"
	"crypto/sha1"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/gofrs/flock"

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

// sum returns the file's hash, which is its name in the cache, and a function that computes it.
func (f file) sum() (string, hash.Hash) {
	if f.LFS != nil {
		return f.LFS.OID, sha256.New()
	}
	return f.OID, newGitHash(f.Size)
}

// gitHash is git's hash of a file: SHA-1 of "blob SIZE\0" and the content.
type gitHash struct {
	hash.Hash
	size int64
}

func newGitHash(size int64) hash.Hash {
	h := gitHash{sha1.New(), size}
	h.Reset()
	return h
}

func (h gitHash) Reset() {
	h.Hash.Reset()
	fmt.Fprintf(h.Hash, "blob %d\x00", h.size)
}

// Snapshot returns a folder with the files of a repository that want accepts, by their paths. Those that the cache
// lacks are fetched.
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
	if len(files) == 0 {
		return "", fmt.Errorf("%s has no files of a known kind", r.ID)
	}
	if err := c.fetch(ctx, r, commit, files); err != nil {
		if errors.As(err, &refused) {
			return "", r.explain(c.Endpoint, err)
		}
		return "", fmt.Errorf("fetch %s: %w", r.ID, err)
	}
	return c.link(r, commit, files)
}

// cached returns the snapshot that the cache has of a revision. why is why the hub is not asked.
func (c Client) cached(r Repo, why error, want func(path string) bool) (dir string, err error) {
	commit := r.Revision
	if text, err := bounded.ReadFile(filepath.Join(c.folder(r), "refs", filepath.FromSlash(r.Revision)), bounded.Config); err == nil {
		commit = strings.TrimSpace(string(text))
	}
	dir = filepath.Join(c.folder(r), "snapshots", commit)
	if _, err := os.Stat(dir); err != nil {
		return "", fmt.Errorf("%s cannot be fetched (%w), and is not in the cache %s; fetch it where there is a network, and copy its folder %s into this cache", r.ID, why, c.Cache, filepath.Base(c.folder(r)))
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
	fmt.Fprintf(c.Progress, "%v; %s is taken from the cache\n", why, r.ID)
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
		return "", nil, fmt.Errorf("%s: the hub names the commit %q", r.ID, info.SHA)
	}
	for next := base + "/tree/" + info.SHA + "?recursive=true"; next != ""; {
		var page []file
		if next, err = c.get(ctx, r, next, &page); err != nil {
			return "", nil, err
		}
		files = append(files, page...)
	}
	for _, f := range files {
		if sum, _ := f.sum(); !filepath.IsLocal(f.Path) || !isSum.MatchString(sum) || f.Size < 0 {
			return "", nil, fmt.Errorf("%s: the hub lists a file %q with the hash %q", r.ID, f.Path, sum)
		}
	}
	return info.SHA, files, nil
}

var (
	isCommit = regexp.MustCompile(`^[0-9a-f]{40}$`)
	isSum    = regexp.MustCompile(`^([0-9a-f]{40}|[0-9a-f]{64})$`)
	nextPage = regexp.MustCompile(`<([^>]+)>;\s*rel="next"`)
)

// get reads a JSON answer, and returns the address of the next page, if there is one.
func (c Client) get(ctx context.Context, r Repo, address string, into any) (next string, err error) {
	ctx, cancel := context.WithTimeout(ctx, download.Silence)
	defer cancel()
	resp, err := c.do(ctx, http.MethodGet, address, nil, nil)
	if err != nil {
		return "", r.explain(c.Endpoint, err)
	}
	defer resp.Body.Close()
	if err := json.NewDecoder(io.LimitReader(resp.Body, 64<<20)).Decode(into); err != nil {
		return "", fmt.Errorf("%s: %w", address, err)
	}
	if found := nextPage.FindStringSubmatch(resp.Header.Get("Link")); found != nil {
		next = found[1]
	}
	return next, nil
}

// do sends a request. An answer that is no success is a *download.StatusError.
func (c Client) do(ctx context.Context, method, address string, body []byte, header http.Header) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, method, address, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header = c.header(address)
	for name, values := range header {
		req.Header[name] = values
	}
	resp, err := download.Client.Do(req)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode >= 300 {
		return nil, download.Refusal(resp)
	}
	return resp, nil
}

// ErrNoRevision is in the error of a repository that exists, but not at the revision that was asked for.
var ErrNoRevision = errors.New("no revision")

// explain says what a refusal of the hub means, and what to do.
func (r Repo) explain(endpoint string, err error) error {
	var refused *download.StatusError
	if !errors.As(err, &refused) {
		return fmt.Errorf("%s cannot be reached: %w", endpoint, err)
	}
	what := strings.TrimSuffix(string(r.Kind), "s")
	switch code := refused.Header.Get("X-Error-Code"); {
	case code == "GatedRepo":
		return fmt.Errorf("%s is gated: accept its conditions at %s/%[1]s, and set HF_TOKEN to a token of your account (%[3]w)", r.ID, endpoint, err)
	case code == "RevisionNotFound":
		return fmt.Errorf("%s has %w %s: want a branch, a tag or a commit (%w)", r.ID, ErrNoRevision, r.Revision, err)
	case code == "RepoNotFound" || refused.Code == http.StatusNotFound || refused.Code == http.StatusUnauthorized:
		return fmt.Errorf("%s has no %s %s; if it is private, set HF_TOKEN to a token of your account (%w)", endpoint, what, r.ID, err)
	}
	return fmt.Errorf("%s does not give %s %s: %w", endpoint, what, r.ID, err)
}

// fetch puts the files that the cache lacks into it.
func (c Client) fetch(ctx context.Context, r Repo, commit string, files []file) error {
	blobs := filepath.Join(c.folder(r), "blobs")
	if err := os.MkdirAll(blobs, 0o755); err != nil {
		return err
	}
	missing := c.missing(blobs, files)
	if len(missing) == 0 {
		return nil
	}
	unlock, err := c.lock(ctx, r, missing)
	if err != nil {
		return err
	}
	defer unlock()
	missing = c.missing(blobs, missing) // another process may have fetched some
	var size int64
	var all []download.File
	for _, f := range missing {
		sum, h := f.sum()
		address := c.Endpoint + "/" + strings.TrimPrefix(string(r.Kind)+"/", string(Model)+"/") + r.ID + "/resolve/" + commit + "/" + (&url.URL{Path: f.Path}).EscapedPath()
		all = append(all, download.File{URL: address, Header: c.header(address), Path: filepath.Join(blobs, sum), Size: f.Size, Hash: h, Sum: sum})
		size += f.Size
	}
	if len(all) == 0 {
		return nil
	}
	fmt.Fprintf(c.Progress, "fetching %s, once: %d files, %s\n", r.ID, len(all), humanize.Bytes(uint64(size)))
	bar := download.NewBar(c.Progress, size)
	err = download.Files(ctx, all, download.Silence, bar.Add)
	bar.End(err)
	return err
}

// missing returns the files whose content is not in the cache, each content once, sorted by hash.
func (c Client) missing(blobs string, files []file) (missing []file) {
	for _, f := range files {
		sum, _ := f.sum()
		if _, err := os.Stat(filepath.Join(blobs, sum)); errors.Is(err, fs.ErrNotExist) {
			missing = append(missing, f)
		}
	}
	sumOf := func(f file) string { sum, _ := f.sum(); return sum }
	slices.SortFunc(missing, func(a, b file) int { return strings.Compare(sumOf(a), sumOf(b)) })
	return slices.CompactFunc(missing, func(a, b file) bool { return sumOf(a) == sumOf(b) })
}

// lock holds the locks under which Python's huggingface_hub, too, fetches these files.
func (c Client) lock(ctx context.Context, r Repo, files []file) (unlock func(), err error) {
	dir := filepath.Join(c.Cache, ".locks", filepath.Base(c.folder(r)))
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	var held []*flock.Flock
	unlock = func() {
		for _, l := range held {
			_ = l.Close()
		}
	}
	for _, f := range files {
		sum, _ := f.sum()
		l := flock.New(filepath.Join(dir, sum+".lock"))
		if _, err := l.TryLockContext(ctx, 100*time.Millisecond); err != nil {
			unlock()
			return nil, err
		}
		held = append(held, l)
	}
	return unlock, nil
}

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
		sum, _ := f.sum()
		target := path.Join(strings.Repeat("../", strings.Count(f.Path, "/")+2), "blobs", sum)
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
