package hub

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path"
	"slices"
	"strings"

	"carillon/internal/download"
)

// WeightFile names a file with a model's weights on the Hub, so that another machine can fetch and verify it.
type WeightFile struct {
	Repo   string `json:"repo"` // such as Qwen/Qwen3-8B
	Commit string `json:"commit"`
	Name   string `json:"name"`
	Size   int64  `json:"size"`   // in bytes
	SHA256 string `json:"sha256"` // in hex
}

// Check returns an error unless the fields could be those of a file on the Hub.
func (f WeightFile) Check() error {
	repo, ok := ParseName(Model, f.Repo)
	isWellFormed := ok && repo.ID == f.Repo && commitPattern.MatchString(f.Commit) && isWeightFile(f.Name)
	if !isWellFormed || f.Size <= 0 || len(f.SHA256) != 64 || !sumPattern.MatchString(f.SHA256) {
		return fmt.Errorf("%+v; expected a repository, a commit, the name of a %s file, its size, and its SHA-256", f, weightsExt)
	}
	return nil
}

// isWeightFile reports whether a path of a repository may hold a part of the model's own weights.
func isWeightFile(name string) bool {
	return !strings.Contains(name, "/") && path.Ext(name) == weightsExt && !slices.Contains(adapterWeights, name)
}

// WeightFiles returns those of a model's named files whose SHA-256 the Hub has listed, and which hold weights. dir is from Locate. There
// are none for a local or a converted model.
func (c Client) WeightFiles(dir string, names []string) (files []WeightFile) {
	repo, ok := ParseName(Model, Portable(dir))
	if !ok || Portable(dir) == dir || SourceOf(dir) != dir {
		return nil
	}

	listing, _ := c.readListing(repo, repo.Revision) // Without it, the files are uploaded like local ones.
	for _, f := range listing {
		if slices.Contains(names, f.Path) && isWeightFile(f.Path) && f.LFS.OID != "" {
			files = append(files, f.asWeights(repo.ID, repo.Revision))
		}
	}
	return files
}

func (f file) asWeights(repo, commit string) WeightFile {
	return WeightFile{Repo: repo, Commit: commit, Name: f.Path, Size: f.Size, SHA256: f.LFS.OID}
}

// ErrNeedsToken is wrapped by the error of a download that the Hub has refused for lack of authorization.
var ErrNeedsToken = errors.New("the Hub has refused the download")

// Stream calls read with the bytes [from, to) of a file, which it neither caches nor verifies. It may call read again, from the same
// start, if the Hub is busy.
func (c Client) Stream(ctx context.Context, f WeightFile, from, to int64, read func(io.Reader) error) error {
	repo := Repo{Kind: Model, ID: f.Repo, Revision: f.Commit}
	if err := c.checkOnline(repo); err != nil {
		return err
	}

	address := repo.fileURL(c.Endpoint, f.Commit, f.Name)
	err := c.retry(ctx, func() error {
		body := download.Open(ctx, download.File{URL: address, Header: c.header(address), Size: f.Size}, from, to, c.downloadTimeout)
		defer body.Close()

		return read(hubReader{Reader: body})
	})

	failure, isFromHub := errors.AsType[*hubFailure](err)
	if !isFromHub {
		return err
	}

	explained := repo.explain(c.Endpoint, failure.error)
	refused, ok := errors.AsType[*download.StatusError](err)
	if ok && slices.Contains([]int{http.StatusUnauthorized, http.StatusForbidden, http.StatusNotFound}, refused.Code) {
		return fmt.Errorf("%w: %w", ErrNeedsToken, explained)
	}
	return explained
}

// hubReader marks the errors of a download, to tell them from those of the function that reads it.
type hubReader struct{ io.Reader }

type hubFailure struct{ error }

func (f *hubFailure) Unwrap() error { return f.error }

func (r hubReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	if err != nil && err != io.EOF {
		err = &hubFailure{error: err}
	}
	return n, err
}
