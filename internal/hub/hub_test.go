package hub_test

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"carillon/internal/hub"
	"carillon/internal/hub/hubtest"
)

// model returns a repository with large and small files, some of which Carillon does not read.
func model() map[string][]byte {
	return map[string][]byte{
		"config.json":            []byte(`{"model_type": "gpt2"}`),
		"tokenizer.json":         bytes.Repeat([]byte("t"), 3000),
		"README.md":              []byte("a model"),
		"model.safetensors":      bytes.Repeat([]byte("weights "), 20000),
		"pytorch_model.bin":      bytes.Repeat([]byte("x"), 2000),
		"onnx/model.safetensors": []byte("other"),
	}
}

// dirWith writes files into a new directory.
func dirWith(t *testing.T, files map[string][]byte) string {
	t.Helper()
	dir := t.TempDir()
	for name, content := range files {
		path := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, content, 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func locate(t *testing.T, name string) string {
	t.Helper()
	dir, err := hub.New(io.Discard).Locate(t.Context(), name)
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestAModelIsFetchedOnce(t *testing.T) {
	s := hubtest.Start(t)
	s.Add("me/bell", model())
	dir := locate(t, "me/bell")

	entries, err := os.ReadDir(dir)
	var names []string
	for _, e := range entries {
		names = append(names, e.Name())
		if got, err := os.ReadFile(filepath.Join(dir, e.Name())); err != nil || !bytes.Equal(got, model()[e.Name()]) {
			t.Errorf("%s has %d bytes, %v", e.Name(), len(got), err)
		}
	}
	if want := []string{"config.json", "model.safetensors", "tokenizer.json"}; err != nil || !slices.Equal(names, want) {
		t.Errorf("files %q, %v; want %q", names, err, want)
	}

	if got, commit := hub.Portable(dir), filepath.Base(dir); got != "me/bell@"+commit || locate(t, got) != dir {
		t.Errorf("the directory is %q by name", got)
	}

	s.Requests()
	if again := locate(t, "me/bell"); again != dir || fetched(s) > 0 {
		t.Errorf("a file was fetched twice, or %s is not %s", again, dir)
	}

	s.Close()
	if got := locate(t, "me/bell"); got != dir {
		t.Errorf("without the hub: %s; want %s from the cache", got, dir)
	}

	t.Setenv("HF_HUB_OFFLINE", "1")
	if got := locate(t, "me/bell@main"); got != dir {
		t.Errorf("with HF_HUB_OFFLINE: %s; want %s", got, dir)
	}
}

func TestATransferGoesOnWhereItStopped(t *testing.T) {
	s := hubtest.Start(t)
	s.Add("me/bell", model())

	var cuts atomic.Int32
	var ranges []string
	s.AnswerFiles(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasSuffix(r.URL.Path, "model.safetensors") {
			return
		}
		ranges = append(ranges, r.Header.Get("Range"))
		if cuts.Add(1) == 1 {
			w.Header().Set("Content-Length", "160000")
			_, _ = w.Write(model()["model.safetensors"][:70000])
		}
	})

	dir := locate(t, "me/bell")
	if got, err := os.ReadFile(filepath.Join(dir, "model.safetensors")); err != nil || !bytes.Equal(got, model()["model.safetensors"]) {
		t.Errorf("%d bytes, %v", len(got), err)
	}
	if want := []string{"", "bytes=70000-"}; !slices.Equal(ranges, want) {
		t.Errorf("asked for %q; want %q", ranges, want)
	}
}

func TestWhatTheHubRefuses(t *testing.T) {
	s := hubtest.Start(t)
	s.Add("me/gated", model())
	s.Add("me/pickles", map[string][]byte{"config.json": []byte("{}"), "adapter_model.bin": []byte("x")})
	s.Add("me/bell-GGUF", map[string][]byte{"bell-q8_0.gguf": []byte("GGUF")})
	s.Add("me/config-GGUF", map[string][]byte{"config.json": []byte("{}"), "Q8_0/bell.gguf": []byte("GGUF")})
	s.Add("me/damaged", model())
	s.Gated["me/gated"] = true
	s.AnswerFiles(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/me/damaged") {
			_, _ = w.Write([]byte("<html>login</html>"))
		}
	})

	for _, tt := range []struct{ name, want string }{
		{"me/gated", "me/gated is gated: accept its conditions at " + s.URL + "/me/gated, and set HF_TOKEN"},
		{"me/none", s.URL + " has no model me/none; if it is private, set HF_TOKEN"},
		{"me/gated@old", "gated"},
		{"me/pickles@old", "me/pickles has no revision old: expected a branch, a tag or a commit"},
		{"me/pickles", "me/pickles has only pickled weights"},
		{"me/bell-GGUF", "me/bell-GGUF is a GGUF model, which cannot be loaded; use the model that it was converted from"},
		{"me/config-GGUF", "me/config-GGUF is a GGUF model"},
		{"me/damaged", "the download differs from the published file"},
		{"none", "there is no directory none; on the Hugging Face Hub, names look like"},
		{"./none", "there is no directory ./none"},
		{"a/b/c", "there is no directory a/b/c"},
	} {
		wantError(t, tt.name, tt.want)
	}

	t.Setenv("HF_TOKEN", hubtest.Token)
	locate(t, "me/gated")

	s.Close()
	wantError(t, "me/other", "me/other cannot be fetched")
	wantError(t, "me/other", "download it on a machine with network access")
}

// The real hub lists the files of a gated repository, but refuses to send them. At times it is also busy.
func TestTheHubIsBusy(t *testing.T) {
	s := hubtest.Start(t)
	s.Add("me/bell", model())

	s.AnswerFiles(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("X-Error-Code", "GatedRepo")
		http.Error(w, "restricted", http.StatusUnauthorized)
	})
	wantError(t, "me/bell", "me/bell is gated: accept its conditions")

	s.AnswerFiles(nil)
	t.Setenv("HF_TOKEN", hubtest.Token+"\n") // A mounted secret often ends with a newline.
	dir := locate(t, "me/bell")
	for _, code := range []int{http.StatusTooManyRequests, http.StatusServiceUnavailable} {
		s.Answer(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(code) })
		if again := locate(t, "me/bell"); again != dir {
			t.Errorf("%d: %s", code, again)
		}
	}

	// A token that is limited to one repository may not create repositories.
	s.Answer(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "repos/create") {
			http.Error(w, "no rights to create", http.StatusForbidden)
		}
	})
	s.Add("me/ring", map[string][]byte{"x": []byte("y")})
	s.SetPrivate("me/ring", true)
	if _, err := push(t, dir); err != nil {
		t.Errorf("push to a repository that exists: %v", err)
	}
}

// A path may have an @.
func TestSplitRevision(t *testing.T) {
	for name, want := range map[string]string{
		"me/bell@v1":               "me/bell|v1",
		"me/bell":                  "me/bell|",
		"/Drive-joe@mail.com/bell": "/Drive-joe@mail.com/bell|",
	} {
		if id, revision := hub.SplitRevision(name); id+"|"+revision != want {
			t.Errorf("%s: %s, %s", name, id, revision)
		}
	}
}

// push publishes dir as me/ring.
func push(t *testing.T, dir string) (string, error) {
	t.Helper()
	repo, _ := hub.ParseName(hub.Model, "me/ring")
	return hub.New(io.Discard).Push(t.Context(), repo, dir, map[string]string{"CARD.md": "a card"}, true, "ring")
}

func TestPush(t *testing.T) {
	s := hubtest.Start(t)
	dir := dirWith(t, model())
	if _, err := push(t, dir); err == nil || !strings.Contains(err.Error(), "set HF_TOKEN to a token with write access") {
		t.Errorf("without a token: %v", err)
	}

	t.Setenv("HF_TOKEN", hubtest.Token)
	// In the second push, the hub already has all files.
	for range 2 {
		address, err := push(t, dir)
		if err != nil || address != s.URL+"/me/ring" {
			t.Fatal(address, err)
		}
	}

	for name, text := range s.Files("me/ring") {
		if !bytes.Equal(text, model()[name]) && (name != "CARD.md" || string(text) != "a card") {
			t.Errorf("%s has %d bytes", name, len(text))
		}
	}
	if n := len(s.Files("me/ring")); n != 5 {
		t.Errorf("%d files", n)
	}
}

func TestNamedChatTemplatesAreFetched(t *testing.T) {
	files := model()
	files["additional_chat_templates/tool_use.jinja"] = []byte("T")
	hubtest.Start(t).Add("me/bell", files)
	if text, err := os.ReadFile(filepath.Join(locate(t, "me/bell"), "additional_chat_templates", "tool_use.jinja")); string(text) != "T" {
		t.Errorf("%q, %v", text, err)
	}
}
