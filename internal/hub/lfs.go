package hub

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"os"
	"strconv"

	"carillon/internal/download"
	"carillon/internal/filesystem"
)

// lfsMedia is the media type of git LFS messages.
const lfsMedia = "application/vnd.git-lfs+json"

// action is a request that the LFS server asks the client to make for a file.
type action struct {
	Href   string            `json:"href"`
	Header map[string]string `json:"header"`
}

// sendLarge uploads the files that are marked for git LFS, except those that the server already has.
func (c Client) sendLarge(ctx context.Context, r Repo, files []*upload) error {
	type object struct {
		OID     string             `json:"oid"`
		Size    int64              `json:"size"`
		Actions map[string]*action `json:"actions,omitempty"`
		Error   *struct {
			Message string `json:"message"`
		} `json:"error,omitempty"`
	}

	var objects []object
	large := map[string]*upload{} // by hash
	for _, f := range files {
		// The LFS upload reads from the disk. A file that exists only in memory is therefore embedded in the commit
		// request instead, even if the Hub has asked for LFS.
		f.lfs = f.lfs && f.path != ""
		if !f.lfs {
			continue
		}

		var err error
		if f.sum, err = filesystem.HashFile(f.path, sha256.New()); err != nil {
			return err
		}
		large[f.sum] = f
		objects = append(objects, object{OID: f.sum, Size: f.size})
	}
	if len(objects) == 0 {
		return nil
	}

	var answer struct {
		Objects []object `json:"objects"`
	}
	batch := map[string]any{"operation": "upload", "transfers": []string{"basic", "multipart"}, "objects": objects, "hash_algo": "sha256"}
	media := http.Header{"Content-Type": {lfsMedia}, "Accept": {lfsMedia}}
	if err := c.post(ctx, c.Endpoint+"/"+r.ID+".git/info/lfs/objects/batch", batch, &answer, media); err != nil {
		return fmt.Errorf("publish %s: %w", r.ID, err)
	}

	for _, o := range answer.Objects {
		f := large[o.OID]
		if o.Error != nil || f == nil {
			return fmt.Errorf("publish %s: the hub rejected a file: %+v", r.ID, o.Error)
		}
		if o.Actions["upload"] == nil {
			continue // The Hub already has the file.
		}

		fmt.Fprintf(c.Progress, "sending %s\n", f.name)
		if err := c.send(ctx, f, o.Actions["upload"]); err != nil {
			return fmt.Errorf("send %s: %w", f.name, err)
		}

		if verify := o.Actions["verify"]; verify != nil {
			if err := c.post(ctx, verify.Href, map[string]any{"oid": o.OID, "size": o.Size}, nil, c.verifyHeader(verify)); err != nil {
				return fmt.Errorf("verify %s: %w", f.name, err)
			}
		}
	}
	return nil
}

// verifyHeader returns the header for the LFS "verify" request, which confirms an upload. A request to the Hub is
// authenticated by the user's access token. Any other server must not see that token, so it gets the credentials
// that the Hub has supplied in verify.Header.
func (c Client) verifyHeader(verify *action) http.Header {
	h := http.Header{"Content-Type": {"application/json"}}
	if !c.isHub(verify.Href) {
		for name, value := range verify.Header {
			h.Set(name, value)
		}
	}
	return h
}

// send stores a file at the address that the Hub names, in one request or in parts.
func (c Client) send(ctx context.Context, f *upload, to *action) error {
	in, err := os.Open(f.path)
	if err != nil {
		return err
	}
	defer in.Close()

	chunkSize, err := strconv.ParseInt(to.Header["chunk_size"], 10, 64)
	if err != nil {
		// Without a chunk size, the file is sent in one request.
		_, err := put(ctx, to.Href, in, f.size)
		return err
	}

	type part struct {
		Number int    `json:"partNumber"`
		ETag   string `json:"etag"`
	}

	// In to.Header, keys such as "00001" are part numbers, and their values are the upload URLs.
	addresses := map[int]string{}
	for key, address := range to.Header {
		if number, err := strconv.Atoi(key); err == nil {
			addresses[number] = address
		}
	}

	var parts []part
	for offset := int64(0); offset < f.size; offset += chunkSize {
		number := len(parts) + 1
		n := min(chunkSize, f.size-offset)
		etag, err := put(ctx, addresses[number], io.LimitReader(in, n), n)
		if err != nil {
			return fmt.Errorf("part %d: %w", number, err)
		}
		parts = append(parts, part{Number: number, ETag: etag})
	}

	// Complete the multipart upload. This URL is presigned and needs no access token, so the empty Authorization
	// value suppresses the one that would otherwise be added.
	header := http.Header{"Content-Type": {lfsMedia}, "Accept": {lfsMedia}, "Authorization": {}}
	return c.post(ctx, to.Href, map[string]any{"oid": f.sum, "parts": parts}, nil, header)
}

// put sends n bytes to an address that needs no authentication.
func put(ctx context.Context, address string, body io.Reader, n int64) (etag string, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPut, address, io.NopCloser(body))
	if err != nil {
		return "", err
	}
	req.ContentLength = n

	resp, err := download.Client.Do(req)
	if err != nil {
		return "", err
	}
	if resp.StatusCode >= 300 {
		return "", download.Refusal(resp)
	}
	defer resp.Body.Close()

	return resp.Header.Get("ETag"), nil
}
