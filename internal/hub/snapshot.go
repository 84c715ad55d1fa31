package hub

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// Snapshot is one commit of a repository on the Hugging Face Hub, together with its place in the local cache.
type Snapshot struct {
	Dir string // the cache directory into which Fetch downloads the files

	client Client
	repo   Repo
	commit string
	files  []file

	// listingErr says why the complete list of the commit's files is unavailable, or is nil if it is available. If
	// it is set, the field files contains only the paths that were found in Dir, without sizes or hashes, so nothing
	// can be downloaded.
	listingErr error
}

// Resolve finds the commit that a repository's revision points to, and returns its snapshot. It downloads no files.
// If the Hugging Face Hub is unreachable or denies access, Resolve falls back to the cached snapshot, and writes a
// notice to c.Progress.
func (c Client) Resolve(ctx context.Context, r Repo) (*Snapshot, error) {
	cached, err := c.cached(r)
	if err != nil {
		return c.resolveUncached(ctx, r, err)
	}

	// A commit never changes, so no request is needed if the revision is a commit whose files are known.
	if cached.commit == r.Revision && cached.listingErr == nil {
		return cached, nil
	}

	// Ask the Hub only once, without retries. If it is busy, the cached snapshot can be used instead of waiting.
	current, err := c.current(ctx, r)
	if err == nil {
		return current, nil
	}
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	if errors.Is(err, ErrNoRevision) {
		return nil, err
	}

	// Without a cached list of files, Fetch cannot download a missing file, and reports listingErr as the reason. So far
	// that error only says that the list could not be read from disk. The failed request tells the user more.
	if cached.listingErr != nil {
		cached.listingErr = err
	}
	fmt.Fprintf(c.Progress, "%v; using the cached %s\n", err, r.ID)
	return cached, nil
}

// resolveUncached resolves a revision that has no usable snapshot in the cache, and retries while the server is
// busy. cacheErr says why the cache cannot be used.
func (c Client) resolveUncached(ctx context.Context, r Repo, cacheErr error) (*Snapshot, error) {
	var current *Snapshot
	err := c.retry(ctx, func() (err error) {
		current, err = c.current(ctx, r)
		return err
	})
	if err == nil {
		return current, nil
	}

	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	if errors.Is(err, ErrNoRevision) || isDenial(err) {
		return nil, err
	}
	return nil, fmt.Errorf("%s cannot be fetched (%w), and %v", r.ID, err, cacheErr)
}

func (c Client) snapshot(r Repo, commit string) *Snapshot {
	return &Snapshot{Dir: filepath.Join(c.repoDir(r), "snapshots", commit), client: c, repo: r, commit: commit}
}

// cached looks up a revision in the local cache. Some files of the returned snapshot may not have been downloaded.
func (c Client) cached(r Repo) (*Snapshot, error) {
	s := c.snapshot(r, c.readRef(r))
	if s.commit == "" || !exists(s.Dir) {
		return nil, fmt.Errorf("it is not in the cache %s; download it on a machine with network access, "+
			"and copy its directory %s into this cache", c.Cache, filepath.Base(c.repoDir(r)))
	}

	s.files, s.listingErr = c.readListing(r, s.commit)
	if s.listingErr == nil {
		return s, nil
	}

	// The list of files is not cached, as happens when Python's huggingface_hub downloads single files. For a model,
	// the files on disk can stand in for the list, because loading fails if a weight file is missing. A dataset with
	// a missing file would silently lose records, so it is refused.
	if r.Kind == Dataset {
		return nil, fmt.Errorf("the cache may have only a part of it; use it once with network access, "+
			"or give the path of its files in %s if you know that they are complete", s.Dir)
	}

	err := fs.WalkDir(os.DirFS(s.Dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if !entry.IsDir() {
			s.files = append(s.files, file{Path: name})
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("%s cannot be read: %w", s.Dir, err)
	}
	return s, nil
}

// Names returns the paths of the snapshot's files, with slashes, whether or not they were fetched.
func (s *Snapshot) Names() []string {
	var names []string
	for _, f := range s.files {
		names = append(names, f.Path)
	}
	return names
}

// path returns the local path of a file in the snapshot's directory.
func (s *Snapshot) path(f file) string {
	return filepath.Join(s.Dir, filepath.FromSlash(f.Path))
}

// blob returns the path in the cache at which a file's content is stored, named by its hash.
func (s *Snapshot) blob(f file) string {
	return filepath.Join(s.client.repoDir(s.repo), "blobs", f.sum())
}
