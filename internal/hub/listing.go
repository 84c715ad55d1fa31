package hub

import (
	"context"
	"crypto/sha1"
	"crypto/sha256"
	"fmt"
	"hash"
	"net/url"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// file is a file of a repository.
type file struct {
	Path string  `json:"path"`
	Type string  `json:"type"` // file or directory
	Size int64   `json:"size"`
	OID  string  `json:"oid"` // git's hash of the file
	LFS  lfsInfo `json:"lfs"` // zero unless the file is stored in git LFS

	XetHash string `json:"xetHash"` // unused here; kept because huggingface_hub reads the same cached listing
}

// lfsInfo describes the content of a large file.
type lfsInfo struct {
	OID  string `json:"oid"` // SHA-256
	Size int64  `json:"size"`
}

// check returns an error if a file cannot be stored safely under its path and its hash.
func (f file) check() error {
	if !filepath.IsLocal(f.Path) || !sumPattern.MatchString(f.sum()) || f.Size < 0 {
		return fmt.Errorf("the hub lists a file %q with the hash %q", f.Path, f.sum())
	}
	return nil
}

// find returns the file that has the given path.
func find(files []file, path string) (f file, ok bool) {
	i := slices.IndexFunc(files, func(f file) bool { return f.Path == path })
	if i < 0 {
		return file{}, false
	}
	return files[i], true
}

// distinct returns the files sorted by hash, without duplicates of a hash.
func distinct(files []file) []file {
	sorted := slices.SortedFunc(slices.Values(files), func(a, b file) int { return strings.Compare(a.sum(), b.sum()) })
	return slices.CompactFunc(sorted, func(a, b file) bool { return a.sum() == b.sum() })
}

// sum returns the file's hash, which is its name in the cache.
func (f file) sum() string {
	if f.LFS.OID != "" {
		return f.LFS.OID
	}
	return f.OID
}

// newHash returns the hash function with which to verify the file: SHA-256 for an LFS file, and otherwise git's blob hash.
func (f file) newHash() hash.Hash {
	if f.LFS.OID != "" {
		return sha256.New()
	}

	h := gitHash{Hash: sha1.New(), size: f.Size}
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

// current asks the Hub which commit a revision points to now, and returns that commit's snapshot. It also fetches
// the list of the commit's files, unless that is cached.
func (c Client) current(ctx context.Context, r Repo) (*Snapshot, error) {
	if err := c.checkOnline(r); err != nil {
		return nil, err
	}

	var info struct {
		SHA string `json:"sha"`
	}
	base := fmt.Sprintf("%s/api/%s/%s", c.Endpoint, r.Kind, r.ID)
	if _, err := c.get(ctx, r, base+"/revision/"+url.PathEscape(r.Revision), c.resolveTimeout, &info); err != nil {
		return nil, err
	}
	if !commitPattern.MatchString(info.SHA) {
		return nil, fmt.Errorf("the hub returned an invalid commit %q", info.SHA)
	}

	s := c.snapshot(r, info.SHA)
	if files, err := c.readListing(r, s.commit); err == nil {
		s.files = files
		return s, nil
	}

	entries, err := c.pages(ctx, r, base+"/tree/"+s.commit+"?recursive=true")
	if err != nil {
		return nil, err
	}

	s.files = slices.DeleteFunc(entries, func(f file) bool { return f.Type != "file" })
	for _, f := range s.files {
		// For an account without access to a gated repository, the Hub replaces the hash by asterisks.
		if strings.HasPrefix(f.sum(), "*") {
			return nil, r.gated(c.Endpoint)
		}
		if err := f.check(); err != nil {
			return nil, err
		}
	}
	return s, nil
}

// These limits stop a server from paginating a list of files forever. The Hub puts 1,000 files on a page, and
// recommends fewer than 100,000 files per repository.
const (
	maxPages = 2000
	maxFiles = 1000 * maxPages
)

// pages reads a paginated list of files to its end. next is the URL of the first page.
func (c Client) pages(ctx context.Context, r Repo, next string) (files []file, err error) {
	for n := 0; next != ""; n++ {
		if n == maxPages || len(files) > maxFiles {
			return nil, fmt.Errorf("%s: the list of files does not end; the limit is %d files on %d pages", r.ID, maxFiles, maxPages)
		}

		var page []file
		if next, err = c.get(ctx, r, next, c.downloadTimeout, &page); err != nil {
			return nil, err
		}
		files = append(files, page...)
	}
	return files, nil
}

var (
	commitPattern = regexp.MustCompile(`^[0-9a-f]{40}$`)
	sumPattern    = regexp.MustCompile(`^([0-9a-f]{40}|[0-9a-f]{64})$`)
)
