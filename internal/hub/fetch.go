package hub

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/dustin/go-humanize"

	"carillon/internal/bounded"
	"carillon/internal/diskspace"
	"carillon/internal/download"
	"carillon/internal/safetensors"
)

// Fetch downloads into s.Dir the files for which want returns true. It fails if a file exceeds the size limit for its
// kind, or if the files do not fit on the disk. It skips weight files that the model does not load.
func (s *Snapshot) Fetch(ctx context.Context, want func(path string) bool) error {
	files := slices.DeleteFunc(slices.Clone(s.files), func(f file) bool { return !want(f.Path) })
	if err := s.fetchUsed(ctx, files); err != nil {
		return fmt.Errorf("fetch %s: %w", s.repo.ID, err)
	}

	// Write refs/REVISION last, so that it still points to the older snapshot if the download is interrupted.
	if err := s.saveRef(); err != nil {
		fmt.Fprintf(s.client.Progress, "the cache cannot record that %s of %s is now %s: %v\n", s.repo.Revision, s.repo.ID, s.commit, err)
	}
	return nil
}

// fetchUsed checks the files against their size limits and downloads them, except for weights that the model does not load.
func (s *Snapshot) fetchUsed(ctx context.Context, files []file) (err error) {
	if err := checkSizes(s.repo.Kind, files); err != nil {
		return err
	}

	// Save the list of files first, so that an offline run can tell what an interrupted download has left missing.
	// Ignore the error, because the cache may be read-only.
	_ = s.saveListing()

	if s.repo.Kind == Model {
		if err := s.checkConfig(ctx, files); err != nil {
			return err
		}
		if files, err = s.dropUnusedWeights(ctx, files); err != nil {
			return err
		}
	}
	return s.fetch(ctx, files, s.client.Progress)
}

// checkConfig downloads a model's config.json alone, so that the callback Client.CheckConfig can reject the model before
// its weights are downloaded. Adapters are not checked.
func (s *Snapshot) checkConfig(ctx context.Context, files []file) error {
	config, hasConfig := find(files, "config.json")
	isAdapter := slices.ContainsFunc(files, func(f file) bool { return slices.Contains(adapterWeights, f.Path) })
	if s.client.CheckConfig == nil || !hasConfig || isAdapter {
		return nil
	}

	if err := s.fetch(ctx, []file{config}, io.Discard); err != nil {
		return err
	}
	text, err := bounded.ReadFile(s.path(config), bounded.Config)
	if err != nil {
		return err
	}
	return s.client.CheckConfig(withModelType(text))
}

// dropUnusedWeights returns a model's files without the weights that nothing reads, such as copies in another
// precision. For sharded weights it fetches the index file, which names the shards that are used.
func (s *Snapshot) dropUnusedWeights(ctx context.Context, files []file) (_ []file, err error) {
	used := []string{safetensors.SingleFile}

	if index, ok := find(files, safetensors.IndexFile); ok {
		if err := s.fetch(ctx, []file{index}, io.Discard); err != nil {
			return nil, err
		}
		if used, err = safetensors.Files(s.path(index)); err != nil {
			return nil, err
		}

		// If the repository's list of files is unavailable, as it may be offline, files contains only what is on disk.
		// Add the other shards that the index names, so that they are reported as missing.
		for _, name := range used {
			if _, found := find(files, name); !found && s.listingErr != nil {
				files = append(files, file{Path: name})
			}
		}
	}

	return slices.DeleteFunc(files, func(f file) bool {
		isUsed := slices.Contains(used, f.Path) || slices.Contains(adapterWeights, f.Path) || IsModuleFile(f.Path)
		return path.Ext(f.Path) == weightsExt && !isUsed
	}), nil
}

// fetch downloads the files that are missing from Dir. It writes nothing if none is missing.
func (s *Snapshot) fetch(ctx context.Context, files []file, progress io.Writer) error {
	missing := s.missing(files)
	if len(missing) == 0 {
		return nil
	}

	problem := "the cache lacks " + missing[0].Path
	if len(missing) > 1 {
		problem += fmt.Sprintf(" and %d more of %d files", len(missing)-1, len(files))
	}

	whyUnavailable := s.listingErr
	if whyUnavailable == nil {
		whyUnavailable = s.client.checkOnline(s.repo)
	}
	if whyUnavailable != nil {
		return fmt.Errorf("%s, and %w; use it once with network access", problem, whyUnavailable)
	}

	err := s.add(ctx, missing, progress)
	switch {
	case err == nil:
		return nil
	case isRequestError(err):
		return fmt.Errorf("%s, and %w", problem, s.repo.explain(s.client.Endpoint, err))
	case errors.Is(err, fs.ErrPermission), errors.Is(err, syscall.EROFS):
		return fmt.Errorf("%s, and is not writable (%w); set HF_HUB_CACHE to a writable directory, "+
			"or HF_HUB_OFFLINE=1 if the cache has an older version", problem, err)
	default:
		return err
	}
}

// missing returns the files that Dir lacks.
func (s *Snapshot) missing(files []file) []file {
	return slices.DeleteFunc(slices.Clone(files), func(f file) bool { return exists(s.path(f)) })
}

// missingBlobs returns the files whose content is not in blobs/. Files with the same hash are listed only once.
func (s *Snapshot) missingBlobs(files []file) []file {
	return slices.DeleteFunc(distinct(files), func(f file) bool { return exists(s.blob(f)) })
}

// add downloads the files' contents into the cache's directory blobs/, and links to them from s.Dir.
func (s *Snapshot) add(ctx context.Context, files []file, progress io.Writer) error {
	if err := os.MkdirAll(filepath.Dir(s.blob(files[0])), dirMode); err != nil {
		return err
	}

	// Locks only prevent duplicate downloads, so a cache works without them.
	unlock, err := s.lock(ctx, files)
	isLocked := err == nil
	if isLocked {
		defer unlock()
	}

	// Another process may have added some files while this one waited for the locks.
	files = s.missing(files)
	blobs := s.missingBlobs(files)
	err = s.client.retry(ctx, func() error { return s.download(ctx, s.missingBlobs(blobs), isLocked, progress) })
	if err != nil {
		return err
	}

	// Without symbolic links, moving a blob into the snapshot saves a copy. That is safe only if the blob was just
	// downloaded, so that no other snapshot links to it, and only for the last file that has this content.
	isNew := map[string]bool{}
	for _, f := range blobs {
		isNew[f.sum()] = true
	}
	lastUse := map[string]int{}
	for i, f := range files {
		lastUse[f.sum()] = i
	}

	for i, f := range files {
		mayMove := isNew[f.sum()] && lastUse[f.sum()] == i
		err := s.link(f, mayMove)
		if err != nil && !exists(s.path(f)) {
			return err
		}
	}
	return nil
}

// download fetches the files' contents into blobs/. No two of the files may have the same hash.
//
// Two processes must never write the same partial file. Some network file systems enforce a lock only within one
// machine, so the partial file's name contains the host name and the user ID. If no lock is held, the name is
// random instead. No other process can resume such a file, so it is removed at the end.
func (s *Snapshot) download(ctx context.Context, files []file, isLocked bool, progress io.Writer) error {
	if len(files) == 0 {
		return nil
	}

	host, _ := os.Hostname()
	writer := fmt.Sprintf("%s-%d", host, os.Getuid())
	if !isLocked {
		writer = rand.Text()
	}

	var size int64
	var all []download.File
	for _, f := range files {
		address := s.repo.fileURL(s.client.Endpoint, s.commit, f.Path)
		partial := s.blob(f) + "." + writer + download.Partial
		if !isLocked {
			defer os.Remove(partial)
		}

		all = append(all, download.File{
			URL:         address,
			Header:      s.client.header(address),
			Path:        s.blob(f),
			PartialPath: partial,
			Mode:        fileMode,
			Size:        f.Size,
			Hash:        f.newHash(),
			Sum:         f.sum(),
		})
		size = diskspace.Sum(size, f.Size)
	}

	fmt.Fprintf(progress, "fetching %s, once: %d files, %s\n", s.repo.ID, len(all), humanize.Bytes(uint64(size)))
	return download.Files(ctx, all, s.client.downloadTimeout, download.Bar(progress, size))
}
