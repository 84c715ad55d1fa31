package hub

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/gofrs/flock"

	"carillon/internal/bounded"
	"carillon/internal/diskspace"
	"carillon/internal/download"
	"carillon/internal/safetensors"
)

// checkConfig fetches the config.json of a full model, and passes it to CheckConfig.
func (c Client) checkConfig(ctx context.Context, r Repo, commit string, files []file) error {
	i := slices.IndexFunc(files, func(f file) bool { return f.Path == "config.json" })
	if c.CheckConfig == nil || i < 0 || slices.ContainsFunc(files, func(f file) bool { return slices.Contains(adapterWeights, f.Path) }) {
		return nil
	}
	c.Progress = io.Discard // the other files follow at once
	if err := c.fetch(ctx, r, commit, files[i:i+1]); err != nil {
		return err
	}
	config, err := bounded.ReadFile(filepath.Join(c.folder(r), "blobs", files[i].sum()), bounded.Config)
	if err != nil {
		return err
	}
	return c.CheckConfig(config)
}

// dropUnusedWeights returns a model's files without the weights that nothing reads, such as copies in another
// precision. If the weights have an index, it fetches the index for that.
func (c Client) dropUnusedWeights(ctx context.Context, r Repo, commit string, files []file) (_ []file, err error) {
	used := []string{safetensors.SingleFile}
	if i := slices.IndexFunc(files, func(f file) bool { return f.Path == safetensors.IndexFile }); i >= 0 {
		if used, err = c.indexedFiles(ctx, r, commit, files[i]); err != nil {
			return nil, err
		}
	}
	return slices.DeleteFunc(files, func(f file) bool {
		return path.Ext(f.Path) == weightsExt && !slices.Contains(used, f.Path) && !slices.Contains(adapterWeights, f.Path) &&
			!IsModuleFile(f.Path)
	}), nil
}

// indexedFiles fetches the index of a model's weights, and returns the names of their files.
func (c Client) indexedFiles(ctx context.Context, r Repo, commit string, index file) ([]string, error) {
	if err := c.fetch(ctx, r, commit, []file{index}); err != nil {
		return nil, err
	}
	return safetensors.Files(filepath.Join(c.folder(r), "blobs", index.sum()))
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
		address := c.Endpoint + "/" + strings.TrimPrefix(string(r.Kind)+"/", string(Model)+"/") + r.ID + "/resolve/" + commit + "/" +
			(&url.URL{Path: f.Path}).EscapedPath()
		all = append(all, download.File{
			URL: address, Header: c.header(address), Path: filepath.Join(blobs, f.sum()), Size: f.Size, Hash: f.newHash(), Sum: f.sum(),
		})
		size = diskspace.Sum(size, f.Size)
	}
	if len(all) == 0 {
		return nil
	}
	fmt.Fprintf(c.Progress, "fetching %s, once: %d files, %s\n", r.ID, len(all), humanize.Bytes(uint64(size)))
	return download.Files(ctx, all, download.Silence, download.Bar(c.Progress, size))
}

// missing returns the files whose content is not in the cache, each content once, sorted by hash.
func (c Client) missing(blobs string, files []file) (missing []file) {
	for _, f := range files {
		if _, err := os.Stat(filepath.Join(blobs, f.sum())); errors.Is(err, fs.ErrNotExist) {
			missing = append(missing, f)
		}
	}
	slices.SortFunc(missing, func(a, b file) int { return strings.Compare(a.sum(), b.sum()) })
	return slices.CompactFunc(missing, func(a, b file) bool { return a.sum() == b.sum() })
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
		l := flock.New(filepath.Join(dir, f.sum()+".lock"))
		if _, err := l.TryLockContext(ctx, 100*time.Millisecond); err != nil {
			unlock()
			return nil, err
		}
		held = append(held, l)
	}
	return unlock, nil
}
