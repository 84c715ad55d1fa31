package hub_test

import (
	"bytes"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"carillon/internal/hub"
	"carillon/internal/hub/hubtest"
	"carillon/internal/testtool"
)

func setUmask(t *testing.T, mask int) {
	before := unix.Umask(mask)
	t.Cleanup(func() { unix.Umask(before) })
}

// cacheEntries returns the files and directories of the cache by their paths, without the links.
func cacheEntries(t *testing.T) map[string]fs.FileInfo {
	entries := map[string]fs.FileInfo{}
	check(t, filepath.Walk(hub.New(io.Discard).Cache, func(path string, info fs.FileInfo, err error) error {
		if err == nil && info.Mode()&fs.ModeSymlink == 0 {
			entries[path] = info
		}
		return err
	}))
	return entries
}

func TestTheUmaskDecidesThePermissions(t *testing.T) {
	for _, mask := range []fs.FileMode{0o002, 0o077} {
		hubtest.Start(t).Add("me/bell", model())
		setUmask(t, int(mask))
		locate(t, "me/bell")

		for path, info := range cacheEntries(t) {
			want := 0o666 &^ mask
			if info.IsDir() {
				want = 0o777 &^ mask
			}
			if got := info.Mode().Perm(); got != want {
				t.Errorf("%s has mode %o; want %o", path, got, want)
			}
		}
	}
}

func TestAReadOnlyCache(t *testing.T) {
	s := hubtest.Start(t)
	s.Add("me/bell", model())
	s.Add("me/other", model())
	dir := locate(t, "me/bell")

	before := cacheEntries(t)
	locate(t, "me/bell")
	for path, info := range cacheEntries(t) {
		if !os.SameFile(info, before[path]) || !info.ModTime().Equal(before[path].ModTime()) {
			t.Errorf("%s was written", path)
		}
	}

	check(t, os.RemoveAll(filepath.Join(dir, "../../trees")))
	testtool.Deny(t, unix.SYS_MKDIRAT, unix.EROFS)
	locate(t, "me/bell")
	wantError(t, "me/other", "set HF_HUB_CACHE to a writable directory")
}

func denyLocksAndLinks(t *testing.T) {
	testtool.Deny(t, unix.SYS_FLOCK, unix.ENOSYS)
	testtool.Deny(t, unix.SYS_SYMLINKAT, unix.EPERM)
}

func TestConcurrentFetchesWithoutLocksAndLinks(t *testing.T) {
	files := model()
	files["vocab.json"] = files["tokenizer.json"] // one blob has two names
	s := hubtest.Start(t)
	s.Add("me/bell", files)

	var clients sync.WaitGroup
	for range 4 {
		clients.Go(func() {
			t.Run("client", func(t *testing.T) {
				denyLocksAndLinks(t)
				dir := locate(t, "me/bell")

				for _, name := range []string{"model.safetensors", "tokenizer.json", "vocab.json"} {
					if got, err := os.ReadFile(filepath.Join(dir, name)); !bytes.Equal(got, files[name]) {
						t.Errorf("%s has %d bytes, %v", name, len(got), err)
					}
				}
			})
		})
	}
	clients.Wait()

	for path := range cacheEntries(t) {
		if ext := filepath.Ext(path); ext == ".lock" || ext == ".incomplete" {
			t.Errorf("%s is left behind", path)
		}
	}

	s.Requests()
	locate(t, "me/bell")
	if n := fetched(s); n > 0 {
		t.Errorf("%d files were fetched again", n)
	}
}

func TestPythonSharesACacheWithoutLocksAndLinks(t *testing.T) {
	s := startWithPython(t)
	s.Add("me/ours", model())
	s.Add("me/theirs", model())
	denyLocksAndLinks(t)

	ours := locate(t, "me/ours")
	t.Setenv("HF_HUB_DISABLE_SYMLINKS", "1") // Python creates links with another system call
	theirs := pythonLocate(t, "me/theirs")

	s.AnswerFiles(func(_ http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			t.Errorf("%s is fetched again", r.URL.Path)
		}
	})
	if pythonLocate(t, "me/ours") != ours || locate(t, "me/theirs") != theirs {
		t.Error("the snapshots differ")
	}
}

func TestPythonAsASecondUser(t *testing.T) {
	// The first download imports all modules, which the second user may not be able to read.
	const becomeSecondUser = `import os, tempfile
with tempfile.TemporaryDirectory() as other:
    h.hf_hub_download('me/bell', 'config.json', cache_dir=other)
os.setuid(65534)
`

	for name, mask := range map[string]int{"writable": 0o002, "read-only": 0o022} {
		t.Run(name, func(t *testing.T) {
			setUmask(t, mask)
			s := startWithPython(t)
			if os.Getuid() != 0 {
				t.Skip("only root can become a second user")
			}
			check(t, os.Chmod(filepath.Dir(os.Getenv("HF_HOME")), 0o755))

			s.Add("me/bell", model())
			s.Add("me/other", model())
			locate(t, "me/bell")

			code := becomeSecondUser
			if name == "writable" {
				s.Add("me/bell", map[string][]byte{"README.md": []byte("a newer commit")})
				code += "h.hf_hub_download('me/other', 'config.json')\n"
			}

			got := python(t, code+"print(open(h.hf_hub_download('me/bell', 'config.json')).name)")
			if want := locate(t, "me/bell"); filepath.Dir(got) != want {
				t.Errorf("Python finds %s; want it in %s", got, want)
			}
		})
	}
}
