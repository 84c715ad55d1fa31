package hub_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"carillon/internal/hub/hubtest"
	"carillon/internal/testtool"
)

// startWithPython starts a hub for a test that runs huggingface_hub on the same cache.
func startWithPython(t *testing.T) *hubtest.Server {
	t.Helper()
	if os.Getenv("CARILLON_PYTHON") == "" {
		t.Skip("set CARILLON_PYTHON to a Python with huggingface_hub")
	}

	t.Setenv("HF_HUB_DISABLE_XET", "1")
	t.Setenv("HF_HUB_DISABLE_TELEMETRY", "1") // Telemetry would make requests of its own.
	return hubtest.Start(t)
}

// python runs code in which h is huggingface_hub, and returns its output.
func python(t *testing.T, code string) string {
	t.Helper()

	var stderr bytes.Buffer
	cmd := testtool.Command(t, os.Getenv("CARILLON_PYTHON"), "-c", "import huggingface_hub as h\n"+code)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s", code, err, &stderr)
	}
	return strings.TrimSpace(string(out))
}

// pythonLocate returns the snapshot into which huggingface_hub fetches the files of model, one by one as transformers does.
func pythonLocate(t *testing.T, name string) string {
	t.Helper()
	return filepath.Dir(python(t, fmt.Sprintf(
		"print([h.hf_hub_download(%q, f) for f in ['config.json', 'tokenizer.json', 'model.safetensors']][0])", name)))
}

// Python's libraries find in the cache what we have fetched, and the server of these tests is one that they understand.
func TestPythonSharesTheCache(t *testing.T) {
	s := startWithPython(t)
	s.Add("me/bell", model())
	s.Add("me/other", model())
	t.Setenv("HF_TOKEN", hubtest.Token)

	dir := locate(t, "me/bell")
	s.Requests()
	got := python(t, "print(h.hf_hub_download('me/bell', 'model.safetensors', local_files_only=True))")
	if got != filepath.Join(dir, "model.safetensors") || len(s.Requests()) > 0 {
		t.Errorf("Python finds %s", got)
	}

	theirs := python(t, "print(h.snapshot_download('me/other', allow_patterns=['*.json', 'model.safetensors']))")
	s.Requests()
	if got := locate(t, "me/other"); got != theirs || fetched(s) > 0 {
		t.Errorf("we find %s; Python has it in %s", got, theirs)
	}

	python(t, "h.create_repo('me/new'); h.upload_folder(repo_id='me/new', folder_path='"+dir+"')")
	if got := s.Files("me/new"); !bytes.Equal(got["model.safetensors"], model()["model.safetensors"]) {
		t.Errorf("Python's upload has %d files", len(got))
	}
}

func TestPythonAgreesDuringOutages(t *testing.T) {
	s := startWithPython(t)
	s.Add("me/ours", model())
	s.Add("me/theirs", model())
	ours := locate(t, "me/ours")
	theirs := pythonLocate(t, "me/theirs")

	duringOutages(t, s, func(t *testing.T) {
		if got := python(t, "print(h.hf_hub_download('me/ours', 'config.json'))"); filepath.Dir(got) != ours {
			t.Errorf("Python finds %s; want it in %s", got, ours)
		}
		if got := locate(t, "me/theirs"); got != theirs {
			t.Errorf("got %s; want %s", got, theirs)
		}
	})
}

func TestPythonSharesListings(t *testing.T) {
	s := startWithPython(t)
	if python(t, "print(hasattr(h, 'get_cached_repo_tree'))") != "True" {
		t.Skip("this version of huggingface_hub stores no listings")
	}
	s.Add("me/ours", model())
	s.Add("me/theirs", model())
	locate(t, "me/ours")

	got := python(t, `h.snapshot_download('me/theirs')
print(h.get_cached_repo_tree('me/ours') == h.get_cached_repo_tree('me/theirs'), h.scan_cache_dir().warnings)`)
	if got != "True []" {
		t.Errorf("the listings are equal, and the cache's warnings: %s", got)
	}

	s.Requests()
	locate(t, "me/theirs@"+s.Commit("me/theirs"))
	wantNoRequests(t, s)
}
