package download

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"carillon/internal/diskspace"
)

// A transfer resumes after the bytes of a partial file, even if the server ignores ranges. It starts again if those
// bytes are damaged.
func TestWhatIsThereAlready(t *testing.T) {
	content := bytes.Repeat([]byte("12345678"), 1<<15)
	sum := sha256.Sum256(content)

	for _, tt := range []struct {
		name            string
		ranges, damaged bool
		wantFrom        int // the offset of the first request
		wantRequests    int
	}{
		{"a part", true, false, 1 << 16, 1},
		{"a part, but the server knows no ranges", false, false, 1 << 16, 1},
		{"a damaged part", true, true, 1 << 16, 2},
	} {
		var asked []string
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			asked = append(asked, r.Header.Get("Range"))
			if tt.ranges {
				http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(content))
				return
			}
			_, _ = w.Write(content)
		}))

		path := filepath.Join(t.TempDir(), "file")
		part := bytes.Clone(content[:1<<16])
		if tt.damaged {
			part[100]++
		}
		if err := os.WriteFile(path+Partial, part, 0o644); err != nil {
			t.Fatal(err)
		}

		f := File{URL: server.URL, Path: path, Size: int64(len(content)), Hash: sha256.New(), Sum: hex.EncodeToString(sum[:])}
		if err := Files(t.Context(), []File{f}, Silence, nil); err != nil {
			t.Errorf("%s: %v", tt.name, err)
		}
		server.Close()

		if got, err := os.ReadFile(path); err != nil || !bytes.Equal(got, content) {
			t.Errorf("%s: %d bytes, %v", tt.name, len(got), err)
		}
		if want := "bytes=" + strconv.Itoa(tt.wantFrom) + "-"; len(asked) != tt.wantRequests || asked[0] != want {
			t.Errorf("%s: asked for %q; want %d requests, the first for %s", tt.name, asked, tt.wantRequests, want)
		}
	}
}

func TestNothingIsFetchedIfOneFileDoesNotFit(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("the server is asked") }))
	defer server.Close()

	dir := t.TempDir()
	small := File{URL: server.URL, Path: filepath.Join(dir, "small"), Size: 1, Hash: sha256.New()}
	huge := File{URL: server.URL, Path: filepath.Join(dir, "huge"), Size: 1 << 60, Hash: sha256.New()}
	if err := Files(t.Context(), []File{small, huge}, Silence, nil); !errors.Is(err, diskspace.ErrNoRoom) {
		t.Errorf("%v; want %v", err, diskspace.ErrNoRoom)
	}
}

func TestNoMoreIsWrittenThanAnnounced(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(make([]byte, 1<<20)) }))
	defer server.Close()

	dir := t.TempDir()
	written := int64(0)
	f := File{URL: server.URL, Path: filepath.Join(dir, "file"), Size: 100, Hash: sha256.New()}
	err := Files(t.Context(), []File{f}, Silence, func(n int64) { written += n })
	if left, _ := os.ReadDir(dir); !errors.Is(err, errDamaged) || written > f.Size || len(left) > 0 {
		t.Errorf("%v; %d of %d bytes were written, and %v is left", err, written, f.Size, left)
	}
}
