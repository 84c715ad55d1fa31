// Package hub fetches models, adapters and datasets by name from the Hugging Face Hub, or from any server with
// its protocol, and publishes trained models there.
//
// Files go to the cache that Python's libraries use, in the same layout
// (https://huggingface.co/docs/hub/local-cache), so that nothing is fetched twice:
//
//	blobs/HASH             the content of a file
//	snapshots/COMMIT/PATH  a link to a blob
//	trees/COMMIT.json      the listing: the paths, sizes and hashes of all files of a commit
//	refs/REVISION          the commit that a branch or tag pointed to when it was last fetched
//
// Each download is checked by its hash. The cache may be shared or read-only, and needs neither file locks nor links.
//
// If the Hub is unreachable or denies access, the cached snapshot is used. It is an error if that snapshot lacks a
// needed file.
//
// The environment variables are those of Python's huggingface_hub. The access token is sent only to URLs with the same
// scheme, host and port as the Hub's address.
package hub

import (
	"cmp"
	"io"
	"net/http"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"carillon/internal/download"
)

// Client fetches files from the Hugging Face Hub, or a mirror of it, into a cache. Create it with New.
type Client struct {
	Endpoint string // address of the Hub
	Token    string // an account's access token; may be empty
	Cache    string // directory of the cache
	Offline  bool   // use only the cache
	Progress io.Writer

	// DeferWeights makes Locate return an outline of a model whose weights are not in the cache, instead of downloading them.
	DeferWeights bool

	// CheckConfig is optional. It gets a model's config.json before the other files are fetched, and can reject the model.
	CheckConfig func(config []byte) error

	datasetsOffline bool          // use only the cache for datasets
	noSymlinks      bool          // store files in snapshots instead of links to them
	resolveTimeout  time.Duration // timeout for resolving a revision, after which the cache is used
	downloadTimeout time.Duration // how long the server may send nothing during listings and downloads
}

// Kind is a kind of repository, spelled as in the Hub's URLs.
type Kind string

// These are the kinds of repositories. Adapters count as models.
const (
	Model   Kind = "models"
	Dataset Kind = "datasets"
)

// Repo is a repository of the Hub.
type Repo struct {
	Kind     Kind
	ID       string // such as Qwen/Qwen3-0.6B
	Revision string // a branch, tag or commit
}

var repoName = regexp.MustCompile(`^[A-Za-z0-9][\w.-]{0,95}/[A-Za-z0-9][\w.-]{0,95}(@[\w./-]+)?$`)

// ParseName parses a name such as Qwen/Qwen3-0.6B or Qwen/Qwen3-0.6B@REVISION. ok is false if text is not a valid
// name of a repository.
func ParseName(kind Kind, text string) (r Repo, ok bool) {
	if !repoName.MatchString(text) || strings.Contains(text, "..") || strings.Contains(text, "--") {
		return Repo{}, false
	}

	id, revision, _ := strings.Cut(text, "@")
	return Repo{Kind: kind, ID: id, Revision: cmp.Or(revision, "main")}, true
}

// SplitRevision splits a name such as Qwen/Qwen3-0.6B@REVISION at the @. If name is an existing path, or is not a valid
// name of a repository, it is returned whole, with an empty revision.
func SplitRevision(name string) (id, revision string) {
	if exists(name) || !repoName.MatchString(name) {
		return name, ""
	}

	id, revision, _ = strings.Cut(name, "@")
	return id, revision
}

// repoDir returns the repository's directory in the cache. Python's libraries cache a model under the name that they
// were given, so openai-community/gpt2 may be in models--gpt2. repoDir returns that directory if it exists and the
// one with the full name does not.
func (c Client) repoDir(r Repo) string {
	named := func(id string) string {
		return filepath.Join(c.Cache, string(r.Kind)+"--"+strings.ReplaceAll(id, "/", "--"))
	}

	short := path.Base(r.ID)
	hasShortName := r.Kind == Model && withOwner(short) == r.ID
	if hasShortName && !exists(named(r.ID)) && exists(named(short)) {
		return named(short)
	}
	return named(r.ID)
}

func exists(name string) bool {
	_, err := os.Stat(name)
	return err == nil
}

// Portable converts the directory of a cached model back to its name on the Hub, as NAME@COMMIT. It returns any other
// path unchanged. Trained models refer to their base model in this form, because the cached directory may be deleted.
//
// A converted or extended copy counts as its original.
func Portable(dir string) string {
	dir = SourceOf(dir)

	absolute, err := filepath.Abs(dir)
	if err != nil {
		return dir
	}

	// The path of a snapshot ends in models--OWNER--NAME/snapshots/COMMIT.
	parts := strings.Split(filepath.ToSlash(absolute), "/")
	n := len(parts)
	if n < 3 || parts[n-2] != "snapshots" {
		return dir
	}
	name, isModel := cachedModel(parts[n-3])
	if !isModel {
		return dir
	}

	return withOwner(name) + "@" + parts[n-1]
}

// header returns the header for a request to an address. The access token is sent only to the Hub itself, because
// its responses may contain URLs on any server.
func (c Client) header(address string) http.Header {
	h := http.Header{"User-Agent": {"carillon"}}
	if c.Token != "" && c.isHub(address) {
		h.Set("Authorization", "Bearer "+c.Token)
	}
	return h
}

// isHub reports whether an address has the scheme, host and port of the endpoint.
func (c Client) isHub(address string) bool {
	endpoint, endpointErr := url.Parse(c.Endpoint)
	other, err := url.Parse(address)
	return endpointErr == nil && err == nil && download.SameOrigin(endpoint, other)
}
