package hub

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// Snapshot is one commit of a repository.
type Snapshot struct {
	Dir string // the directory in the cache that has the fetched files

	client Client
	repo   Repo
	commit string
	files  []file

	// unlisted is nil if files is the commit's listing. Otherwise it says why there is none, and files has only the
	// paths that were found in Dir.
	unlisted error
}

// Resolve returns the snapshot of a repository's revision. It makes no request for a commit whose listing is cached.
// If the hub fails or refuses, it returns the cached snapshot, and says so.
func (c Client) Resolve(ctx context.Context, r Repo) (*Snapshot, error) {
	cached, cacheErr := c.cached(r)
	isCached := cacheErr == nil
	if isCached && cached.commit == r.Revision && cached.unlisted == nil {
		return cached, nil
	}

	var current *Snapshot
	ask := func() (err error) {
		current, err = c.current(ctx, r)
		return err
	}

	// Waiting for a busy hub is worthwhile only if there is nothing else to use.
	var err error
	if isCached {
		err = ask()
	} else {
		err = c.retry(ctx, ask)
	}

	switch {
	case err == nil:
		return current, nil
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	case errors.Is(err, ErrNoRevision), !isCached && isDenial(err):
		return nil, err
	case !isCached:
		return nil, fmt.Errorf("%s cannot be fetched (%w), and %v", r.ID, err, cacheErr)
	}

	if cached.unlisted != nil {
		cached.unlisted = err
	}
	fmt.Fprintf(c.Progress, "%v; using the cached %s\n", err, r.ID)
	return cached, nil
}

func (c Client) snapshot(r Repo, commit string) *Snapshot {
	return &Snapshot{Dir: filepath.Join(c.repoDir(r), "snapshots", commit), client: c, repo: r, commit: commit}
}

// cached returns the snapshot that the cache has of a revision. Some of its files may be missing.
func (c Client) cached(r Repo) (*Snapshot, error) {
	s := c.snapshot(r, c.readRef(r))
	if s.commit == "" || !exists(s.Dir) {
		return nil, fmt.Errorf("it is not in the cache %s; download it on a machine with network access, "+
			"and copy its folder %s into this cache", c.Cache, filepath.Base(c.repoDir(r)))
	}

	s.files, s.unlisted = c.readListing(r, s.commit)
	if s.unlisted == nil {
		return s, nil
	}

	// Python stores no listing when it downloads single files. A model names the weights that it needs, but nothing
	// would reveal that a dataset lacks a file.
	if r.Kind == Dataset {
		return nil, fmt.Errorf("the cache may have only a part of it; use it once with network access, "+
			"or give the path of its files in %s if you know that they are complete", s.Dir)
	}

	err := fs.WalkDir(os.DirFS(s.Dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			s.files = append(s.files, file{Path: name})
		}
		return err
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

// path returns where a file is once it was fetched.
func (s *Snapshot) path(f file) string {
	return filepath.Join(s.Dir, filepath.FromSlash(f.Path))
}

// blob returns where the cache keeps the content of a file.
func (s *Snapshot) blob(f file) string {
	return filepath.Join(s.client.repoDir(s.repo), "blobs", f.sum())
}
