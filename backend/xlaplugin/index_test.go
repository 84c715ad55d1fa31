package xlaplugin

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// newIndex serves a registry's wheels as a package index that needs a password. It returns the URL without credentials.
func newIndex(t *testing.T, r *registry) string {
	mux := http.NewServeMux()
	mux.HandleFunc("/simple/{package}/", func(w http.ResponseWriter, q *http.Request) {
		fmt.Fprintf(w, `<a href="/files/old.whl">old.whl</a><a href="http://%s/files/%s#sha256=1">new</a>`, q.Host, q.PathValue("package"))
	})
	mux.Handle("/files/", http.StripPrefix("/files", r))

	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		if _, password, _ := q.BasicAuth(); password != "secret" {
			http.Error(w, "who are you?", http.StatusUnauthorized)
			return
		}
		mux.ServeHTTP(w, q)
	}))
	t.Cleanup(server.Close)
	return server.URL + "/simple"
}

func TestWheelsComeFromTheUsersIndex(t *testing.T) {
	r := newBundleRegistry(t)
	index := newIndex(t, r)
	_, err := New(r.Bundle, t.TempDir(), Source{Index: strings.Replace(index, "//", "//wrong:wrong@", 1)}, r.progress).Run(t.Context())
	wantError(t, err, "/simple/plugin.whl/ answered 401 Unauthorized")
	if strings.Contains(err.Error(), "wrong") {
		t.Errorf("the error has the credentials: %v", err)
	}

	t.Setenv(IndexEnv, strings.Replace(index, "//", "//me:secret@", 1))
	dir := t.TempDir()
	library, err := New(r.Bundle, dir, Source{}, r.progress).Run(t.Context())
	if found := r.Find(t.TempDir(), dir); err != nil || found != library {
		t.Errorf("installed %q, %v; found %q", library, err, found)
	}
	r.wantRequested(t, "plugin.whl libraries.whl")
}

func TestWheelsComeFromAFolder(t *testing.T) {
	r := newBundleRegistry(t)
	folder := t.TempDir()
	in := New(r.Bundle, t.TempDir(), Source{Folder: folder}, r.progress)
	_, err := in.Run(t.Context())
	wantError(t, err, folder+" lacks plugin.whl and libraries.whl; pip can download them as plugin.whl==1 libraries.whl==1")

	for name, data := range r.files {
		if err := os.WriteFile(filepath.Join(folder, name), data, 0o444); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := in.Run(t.Context()); err != nil || in.Check() != nil {
		t.Errorf("error %v; then %v", err, in.Check())
	}
	r.wantRequested(t, "")
}

func TestOnlyThePinnedLibraryIsTakenFromPython(t *testing.T) {
	r := newRegistry(t)
	prefix := t.TempDir()
	path := filepath.Join(prefix, "lib/python3.12/site-packages", r.plugin)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}

	for content, want := range map[string]string{string(library): path, strings.ToUpper(string(library)): ""} {
		if err := os.WriteFile(path, []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
		if got := r.findInPython(filepath.Join(prefix, "lib")); got != want {
			t.Errorf("found %q, want %q", got, want)
		}
	}
}

func FuzzFindLink(f *testing.F) {
	f.Add(`<a href="../../files/a.whl#sha256=1">a.whl</a>`)
	f.Fuzz(func(t *testing.T, page string) {
		link, err := findLink(strings.NewReader(page), &url.URL{Scheme: "https", Host: "index.example", Path: "/simple/a/"}, "a.whl")
		if err == nil && filepath.Base(link.Path) != "a.whl" {
			t.Errorf("the link is %s", link)
		}
	})
}
