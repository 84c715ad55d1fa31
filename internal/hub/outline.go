package hub

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sync/errgroup"

	"carillon/internal/diskcache"
	"carillon/internal/durable"
	"carillon/internal/safetensors"
)

// An outline is a directory with a model's configuration and tokenizer, and a safetensors.Excerpt for each of its weight files. A job
// can be planned from it. It is in Carillon's own cache, and its path ends like that of the snapshot, so Portable knows its name.
const outlinesDir = "outlines"

// parallelRequests is how many parts of files are fetched at a time.
const parallelRequests = 8

// isOutline reports whether dir is an outline.
func isOutline(dir string) bool {
	root := filepath.Dir(filepath.Dir(filepath.Dir(dir)))
	return filepath.Base(root) == outlinesDir && Portable(dir) != dir
}

// weights returns the snapshot's files that Locate would download for the model's own weights. Before the index of a sharded model
// has been fetched, that is all candidates.
func (s *Snapshot) weights() []file {
	used, _ := safetensors.Files(filepath.Join(s.Dir, safetensors.IndexFile)) // Fetching reports a damaged index.
	_, isSharded := find(s.files, safetensors.IndexFile)
	lacksIndex := isSharded && !slices.Contains(used, safetensors.IndexFile)

	return slices.DeleteFunc(slices.Clone(s.files), func(f file) bool {
		return !isWeightFile(f.Path) || !(lacksIndex || slices.Contains(used, f.Path))
	})
}

// lacksWeights reports whether the snapshot is a model whose weights are not all in the cache, and have a SHA-256 each.
func (s *Snapshot) lacksWeights() bool {
	weights := s.weights()
	lacksHash := slices.ContainsFunc(weights, func(f file) bool { return f.LFS.OID == "" })
	isConverted := slices.ContainsFunc(s.Names(), func(name string) bool {
		return torchWeights.MatchString(name) && neededAmong(s.Names())(name)
	})

	return len(s.missing(weights)) > 0 && !lacksHash && !isConverted
}

// outline fetches all of the model but its weights, of which it fetches the headers. It returns the outline's directory.
func (s *Snapshot) outline(ctx context.Context) (string, error) {
	isSmall := func(name string) bool { return IsModelFile(name) && !isWeightFile(name) }
	small := slices.DeleteFunc(slices.Clone(s.files), func(f file) bool { return !isSmall(f.Path) })
	if err := s.fetchUsed(ctx, small); err != nil {
		return "", fmt.Errorf("fetch %s: %w", s.repo.ID, err)
	}

	// An older commit may be complete in the cache, and must then remain the one for offline use.
	if s.client.readRef(s.repo) == "" {
		_ = s.saveRef() // The cache may be read-only.
	}

	root, err := diskcache.Root()
	if err != nil {
		return "", err
	}

	dir := filepath.Join(root, outlinesDir, filepath.Base(s.client.repoDir(s.repo)), "snapshots", s.commit)
	for _, f := range small {
		if err := copyFile(filepath.Join(dir, filepath.FromSlash(f.Path)), s.path(f)); err != nil {
			return "", err
		}
	}

	remember(dir, s.Dir, func(ctx context.Context) error {
		_, err := s.outline(ctx)
		return err
	})

	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallelRequests)
	for _, f := range s.weights() {
		g.Go(func() error { return s.client.fetchHeader(ctx, f.asWeights(s.repo.ID, s.commit), dir) })
	}
	return dir, g.Wait()
}

// copyFile writes nothing if the two files are equal.
func copyFile(to, from string) error {
	content, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	if old, err := os.ReadFile(to); err == nil && bytes.Equal(old, content) {
		return nil
	}

	if err := os.MkdirAll(filepath.Dir(to), 0o755); err != nil {
		return err
	}
	return durable.WriteFile(to, content, 0o644)
}

// fetchHeader writes the excerpt of a file into an outline, unless that has an intact one.
func (c Client) fetchHeader(ctx context.Context, f WeightFile, dir string) (err error) {
	path := filepath.Join(dir, f.Name)
	if e, err := safetensors.ReadExcerpt(path); err == nil && e.SHA256 == f.SHA256 && e.IsIntact() {
		return nil
	}

	defer func() {
		if err != nil {
			err = fmt.Errorf("fetch the header of %s from %s: %w", f.Name, f.Repo, err)
		}
	}()

	length, err := c.fetchPart(ctx, f, safetensors.Span{Size: min(8, f.Size)})
	if err != nil {
		return err
	}
	size, err := safetensors.HeaderSize(length.Data)
	if err != nil {
		return err
	}
	header, err := c.fetchPart(ctx, f, safetensors.Span{Size: min(size, f.Size)})
	if err != nil {
		return err
	}

	return safetensors.Excerpt{Size: f.Size, SHA256: f.SHA256, Parts: []safetensors.Part{header}}.Write(path)
}

func (c Client) fetchPart(ctx context.Context, f WeightFile, span safetensors.Span) (safetensors.Part, error) {
	part := safetensors.Part{Offset: span.Offset, Data: make([]byte, span.Size)}
	err := c.Stream(ctx, f, span.Offset, span.Offset+span.Size, func(r io.Reader) error {
		_, err := io.ReadFull(r, part.Data)
		return err
	})
	return part, err
}

// FetchRows adds the missing rows of a tensor to their excerpt in an outline.
func (c Client) FetchRows(ctx context.Context, missing *safetensors.MissingError) error {
	excerpt, err := safetensors.ReadExcerpt(missing.Path)
	if err != nil {
		return err
	}

	repo, _ := ParseName(Model, Portable(filepath.Dir(missing.Path)))
	f := WeightFile{Repo: repo.ID, Commit: repo.Revision, Name: filepath.Base(missing.Path), Size: excerpt.Size, SHA256: excerpt.SHA256}
	if err := f.Check(); err != nil {
		return fmt.Errorf("%w, and its directory is not one of the Hub's", missing)
	}

	parts := make([]safetensors.Part, len(missing.Spans))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallelRequests)
	for i, span := range missing.Spans {
		g.Go(func() (err error) {
			parts[i], err = c.fetchPart(ctx, f, span)
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return fmt.Errorf("fetch some rows of %s from %s: %w", missing.Tensor, f.Repo, err)
	}

	excerpt.Parts = append(excerpt.Parts, parts...)
	return excerpt.Write(missing.Path)
}
