package hub

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"strings"

	"github.com/dustin/go-humanize"

	"carillon/internal/download"
)

// upload is a file to publish.
type upload struct {
	path    string // the path on this machine
	name    string // the path in the repository
	content string // the file's content, if path is empty
	size    int64
	sum     string // the SHA-256, if lfs is set
	lfs     bool   // whether the file is sent through git LFS
}

// Push publishes the model, adapter or classifier in a directory as one commit, and returns the repository's
// address. It creates the repository if necessary. If private is set, it sends nothing unless the repository is known
// to be private.
//
// Other files in the directory are left out. c.Progress gets the names of the files that are sent and left out.
// extraFiles maps the names of additional files to their contents. Large files are sent first through git LFS, unless
// the Hub already has them (https://github.com/git-lfs/git-lfs/blob/main/docs/api/batch.md).
func (c Client) Push(
	ctx context.Context, r Repo, dir string, extraFiles map[string]string, private bool, message string,
) (address string, err error) {
	if c.Token == "" {
		return "", fmt.Errorf("publishing requires an account: set HF_TOKEN to a token with write access from %s/settings/tokens",
			c.Endpoint)
	}

	files, leftOut, err := filesToPush(dir)
	if err != nil {
		return "", err
	}
	for name, content := range extraFiles {
		files = append(files, &upload{name: name, content: content, size: int64(len(content))})
	}

	if err := c.create(ctx, r, private); err != nil {
		return "", err
	}

	c.printFiles(r, files, leftOut)
	if err := c.chooseUploadModes(ctx, r, files); err != nil {
		return "", err
	}
	if err := c.sendLarge(ctx, r, files); err != nil {
		return "", err
	}

	err = c.commit(ctx, r, files, message)
	return c.Endpoint + "/" + r.ID, err
}

// printFiles says which files are sent, and which are not.
func (c Client) printFiles(r Repo, files []*upload, leftOut []string) {
	fmt.Fprintf(c.Progress, "publishing in %s:\n", r.ID)
	for _, f := range files {
		fmt.Fprintf(c.Progress, "  %s (%s)\n", f.name, humanize.Bytes(uint64(f.size)))
	}
	if len(leftOut) > 0 {
		fmt.Fprintf(c.Progress, "left out: %s\n", strings.Join(leftOut, ", "))
	}
}

// post sends body as JSON, and decodes the response into result, which may be nil. A nil header means the JSON
// content type.
func (c Client) post(ctx context.Context, address string, body, result any, header http.Header) error {
	text, err := json.Marshal(body)
	if err != nil {
		return err
	}
	if header == nil {
		header = http.Header{"Content-Type": {"application/json"}}
	}

	resp, err := c.do(ctx, http.MethodPost, address, text, header)
	if err != nil {
		return err
	}
	defer resp.Body.Close()

	if result == nil {
		return nil
	}
	return json.NewDecoder(io.LimitReader(resp.Body, maxResponseBytes)).Decode(result)
}

// create creates a repository. If it exists and should be private, create checks that it is.
func (c Client) create(ctx context.Context, r Repo, private bool) error {
	owner, name, found := strings.Cut(r.ID, "/")
	if !found {
		return fmt.Errorf("%s: expected the name of a repository with its owner, USER/NAME", r.ID)
	}

	request := map[string]any{"name": name, "organization": owner, "type": "model", "private": private}
	err := c.post(ctx, c.Endpoint+"/api/repos/create", request, nil, nil)
	if err == nil {
		return nil
	}

	// 409 Conflict means that the repository exists.
	if isStatus(err, http.StatusConflict) {
		info, infoErr := c.describe(ctx, r)
		return checkVisibility(r, private, info, infoErr)
	}

	// A token that is limited to one repository gets 403 Forbidden even if the repository exists, so look it up.
	if isStatus(err, http.StatusForbidden) {
		if info, infoErr := c.describe(ctx, r); infoErr == nil {
			return checkVisibility(r, private, info, nil)
		}
	}
	return fmt.Errorf("create %s: %w", r.ID, err)
}

func isStatus(err error, code int) bool {
	var refused *download.StatusError
	return errors.As(err, &refused) && refused.Code == code
}

// repoInfo is what the Hub says about a repository.
type repoInfo struct {
	Private *bool `json:"private"` // nil if the response lacks the field
}

func (c Client) describe(ctx context.Context, r Repo) (info repoInfo, err error) {
	_, err = c.get(ctx, r, c.Endpoint+"/api/"+string(r.Kind)+"/"+r.ID, c.downloadTimeout, &info)
	return info, err
}

// ErrPublic is wrapped by Push's error if a private upload was requested, but the repository is public or its
// visibility is unknown. Its text completes a sentence, as in "NAME is public, so nothing was uploaded".
var ErrPublic = errors.New("so nothing was uploaded")

// checkVisibility returns an error if a private upload was requested, but the existing repository is public or its
// visibility is unknown. info and infoErr are the results of asking the Hub about the repository.
func checkVisibility(r Repo, private bool, info repoInfo, infoErr error) error {
	switch {
	case !private:
		return nil
	case infoErr != nil || info.Private == nil:
		why := cmp.Or(infoErr, errors.New(`the hub's answer has no field "private"`))
		return fmt.Errorf("cannot find out who can see %s, %w (%w); try again", r.ID, ErrPublic, why)
	case !*info.Private:
		return fmt.Errorf("%s is public, %w; name another repository", r.ID, ErrPublic)
	}
	return nil
}

// chooseUploadModes asks the Hub which files go through git LFS.
func (c Client) chooseUploadModes(ctx context.Context, r Repo, files []*upload) error {
	const sampleBytes = 512
	type fileInfo struct {
		Path   string `json:"path"`
		Size   int64  `json:"size"`
		Sample string `json:"sample"` // the file's first bytes, in base64
	}

	var all []fileInfo
	for _, f := range files {
		start := []byte(f.content[:min(len(f.content), sampleBytes)])
		if f.path != "" {
			var err error
			if start, err = readStart(f.path, sampleBytes); err != nil {
				return err
			}
		}
		all = append(all, fileInfo{Path: f.name, Size: f.size, Sample: base64.StdEncoding.EncodeToString(start)})
	}

	var answer struct {
		Files []struct {
			Path       string `json:"path"`
			UploadMode string `json:"uploadMode"`
		} `json:"files"`
	}
	address := fmt.Sprintf("%s/api/%s/%s/preupload/%s", c.Endpoint, r.Kind, r.ID, url.PathEscape(r.Revision))
	if err := c.post(ctx, address, map[string]any{"files": all}, &answer, nil); err != nil {
		return fmt.Errorf("publish %s: %w", r.ID, err)
	}

	for _, f := range files {
		for _, a := range answer.Files {
			if a.Path == f.name && a.UploadMode == "lfs" {
				f.lfs = true
			}
		}
	}
	return nil
}

func readStart(path string, n int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, n))
}

// commit makes a commit of all files. The request has a line of JSON for each.
func (c Client) commit(ctx context.Context, r Repo, files []*upload, message string) error {
	var body bytes.Buffer
	lines := json.NewEncoder(&body)
	add := func(key string, value map[string]any) error {
		return lines.Encode(map[string]any{"key": key, "value": value})
	}

	err := add("header", map[string]any{"summary": message, "description": ""})
	for _, f := range files {
		if f.lfs {
			err = errors.Join(err, add("lfsFile", map[string]any{"path": f.name, "algo": "sha256", "oid": f.sum, "size": f.size}))
			continue
		}

		content := []byte(f.content)
		if f.path != "" {
			var readErr error
			content, readErr = os.ReadFile(f.path)
			err = errors.Join(err, readErr)
		}
		encoded := base64.StdEncoding.EncodeToString(content)
		err = errors.Join(err, add("file", map[string]any{"path": f.name, "encoding": "base64", "content": encoded}))
	}
	if err != nil {
		return err
	}

	address := fmt.Sprintf("%s/api/%s/%s/commit/%s", c.Endpoint, r.Kind, r.ID, url.PathEscape(r.Revision))
	resp, err := c.do(ctx, http.MethodPost, address, body.Bytes(), http.Header{"Content-Type": {"application/x-ndjson"}})
	if err != nil {
		return fmt.Errorf("publish %s: %w", r.ID, err)
	}
	return resp.Body.Close()
}
