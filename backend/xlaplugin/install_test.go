package xlaplugin

import (
	"archive/zip"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/zeebo/xxh3"
)

var library = bytes.Repeat([]byte("XLA, as small as it gets. "), 4000)

// A registry serves the small wheels of one bundle over HTTP, and installs them into a new
// directory.
type registry struct {
	*httptest.Server
	Installer
	files  map[string][]byte // the wheels by name
	answer http.HandlerFunc  // if not nil, the handler of all requests

	mu        sync.Mutex // guards requested
	requested []string   // names of wheels
}

// newRegistry returns a registry for a plugin that is one library, as the CPU's.
func newRegistry(t *testing.T) *registry {
	r := &registry{files: map[string][]byte{}}
	r.Installer = Installer{
		Bundle: Bundle{
			platform:    runtime.GOOS + "/" + runtime.GOARCH,
			description: "a small plugin",
			plugin:      "plugins/small.so",
			keep:        []string{"plugins/*.so"},
			libraryOnly: true,
		},
		dir:      filepath.Join(t.TempDir(), "xla"),
		lookUp:   func(_ context.Context, w wheel) (string, error) { return r.URL + "/" + w.name, nil },
		timeout:  10 * time.Second,
		progress: &strings.Builder{},
	}

	r.add(t, "plugin.whl", map[string]string{"plugins/small.so": string(library), "plugins/small.py": "x"})
	fast := xxh3.Hash128(library).Bytes()
	r.wheels[0].librarySize = int64(len(library))
	r.wheels[0].libraryXXH3 = hex.EncodeToString(fast[:])

	r.Server = httptest.NewServer(r)
	t.Cleanup(r.Close)
	return r
}

// newBundleRegistry returns a registry for a plugin that needs a second wheel, as CUDA's.
func newBundleRegistry(t *testing.T) *registry {
	r := newRegistry(t)
	r.libraryOnly = false
	r.notice = "licences lie there"
	r.keep = append(r.keep, "nvidia/*/lib/lib*.so*", "nvidia/cu13/bin/ptxas")
	r.add(t, "libraries.whl", map[string]string{
		"nvidia/cu13/lib/libcublas.so.13": "cublas", "nvidia/cu13/include/cublas.h": "x", "nvidia/cu13/bin/ptxas": "ptxas",
		"../lib/libout.so": "x",
	})
	return r
}

func (r *registry) ServeHTTP(w http.ResponseWriter, q *http.Request) {
	name := strings.TrimPrefix(q.URL.Path, "/")
	r.mu.Lock()
	r.requested = append(r.requested, name)
	r.mu.Unlock()

	if r.answer != nil {
		r.answer(w, q)
		return
	}
	_, _ = w.Write(r.files[name])
}

// add adds a wheel to the bundle and the server.
func (r *registry) add(t *testing.T, name string, files map[string]string) {
	t.Helper()
	var b bytes.Buffer
	z := zip.NewWriter(&b)
	for file, content := range files {
		h := &zip.FileHeader{Name: file}
		h.SetMode(0o755)
		f, err := z.CreateHeader(h)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := f.Write([]byte(content)); err != nil {
			t.Fatal(err)
		}
	}
	if err := z.Close(); err != nil {
		t.Fatal(err)
	}

	sum := sha256.Sum256(b.Bytes())
	r.files[name] = b.Bytes()
	r.wheels = append(r.wheels, wheel{
		pkg: name, version: "1", description: name, name: name, sha256: hex.EncodeToString(sum[:]), size: int64(b.Len()),
	})
}

// wantRequested checks which wheels were requested since the last call.
func (r *registry) wantRequested(t *testing.T, names string) {
	t.Helper()
	r.mu.Lock()
	defer r.mu.Unlock()
	if got := strings.Join(r.requested, " "); got != names {
		t.Errorf("requested %q, want %q", got, names)
	}
	r.requested = nil
}

// installOnlineThenOffline installs the plugin twice, the second time without network.
func (r *registry) installOnlineThenOffline(t *testing.T) {
	t.Helper()
	for range 2 {
		path, err := r.Run(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if got, _ := os.ReadFile(path); !bytes.Equal(got, library) {
			t.Fatalf("%s has %d bytes, want the library's %d", path, len(got), len(library))
		}
		r.offline = true
	}
}

func TestInstallFetchesOnceAndThenNeedsNoNetwork(t *testing.T) {
	r := newRegistry(t)
	r.installOnlineThenOffline(t)
	r.wantRequested(t, "plugin.whl")
	wantOnly(t, r.dir, "lock", "small.so")

	want := "fetching plugin.whl, once: 0 MB into " + r.dir + "\ninstalled a small plugin: " + r.libraryPath() + "\n"
	if said := r.progress.(*strings.Builder).String(); said != want {
		t.Errorf("progress is %q, want %q", said, want)
	}
}

func TestABundleIsFetchedOnce(t *testing.T) {
	r := newBundleRegistry(t)
	r.installOnlineThenOffline(t)
	r.wantRequested(t, "plugin.whl libraries.whl")
	wantOnly(t, r.dir, "lock", "site")
	wantOnly(t, r.site(), "libraries.whl.json", "nvidia", "plugin.whl.json", "plugins")
	wantOnly(t, filepath.Join(r.site(), "nvidia/cu13"), "bin", "lib")

	if info, err := os.Stat(filepath.Join(r.site(), "nvidia/cu13/bin/ptxas")); err != nil || info.Mode().Perm()&0o100 == 0 {
		t.Errorf("ptxas: %v, %v; want a program", info, err)
	}
	said := r.progress.(*strings.Builder).String()
	if !strings.HasPrefix(said, "installing a small plugin, once: ") || !strings.HasSuffix(said, "licences lie there\n") {
		t.Errorf("progress is %q", said)
	}
}

func TestManyInstallationsAtOnceFetchOnce(t *testing.T) {
	r := newBundleRegistry(t)
	var all sync.WaitGroup
	for range 8 {
		all.Go(func() {
			mine := r.Installer
			mine.progress = &strings.Builder{}
			if _, err := mine.Run(t.Context()); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	r.wantRequested(t, "plugin.whl libraries.whl")
}

// A damaged library in the cache is fetched again; offline it is one clear error.
func TestADamagedLibraryIsNeverOpened(t *testing.T) {
	flipped := bytes.Clone(library)
	flipped[len(flipped)/2] ^= 1
	for name, damaged := range map[string][]byte{
		"empty": nil, "truncated": library[:100], "too long": append(bytes.Clone(library), 0), "one bit": flipped,
	} {
		t.Run(name, func(t *testing.T) {
			r := newRegistry(t)
			put(t, r.libraryPath(), damaged)

			r.offline = true
			_, err := r.Run(t.Context())
			wantError(t, err, r.libraryPath()+" is damaged", "put a copy of plugin.whl into "+r.dir)

			r.offline = false
			if _, err := r.Run(t.Context()); err != nil {
				t.Fatal(err)
			}
			if err := r.Check(); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestAWheelInTheCacheServesAMachineWithoutNetwork(t *testing.T) {
	r := newRegistry(t)
	r.offline = true

	_, err := r.Run(t.Context())
	wantError(t, err, "is not installed", "put a copy of plugin.whl into "+r.dir)
	if _, err := os.Stat(r.dir); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("%s was made for nothing", r.dir)
	}

	put(t, r.wheelPath(r.wheels[0]), r.files["plugin.whl"][:50])
	_, err = r.Run(t.Context())
	wantError(t, err, r.wheelPath(r.wheels[0])+" is not the pinned wheel", "remove it")

	put(t, r.wheelPath(r.wheels[0]), r.files["plugin.whl"])
	if _, err := r.Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	wantOnly(t, r.dir, "lock", "plugin.whl", "small.so")
	r.wantRequested(t, "")
}

func TestABadAnswerLeavesNothingBehind(t *testing.T) {
	for name, tt := range map[string]struct {
		answer http.HandlerFunc
		want   string
	}{
		"other bytes":  {func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte("<html>")) }, "its hash is"},
		"no such file": {http.NotFound, "the server answered 404"},
		"broken off": {func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Length", "100000")
			_, _ = w.Write([]byte("PK"))
		}, "unexpected EOF"},
		"without end": {func(w http.ResponseWriter, _ *http.Request) {
			for {
				if _, err := w.Write(library); err != nil {
					return
				}
			}
		}, "longer than the announced"},
		"silence": {func(w http.ResponseWriter, q *http.Request) { <-q.Context().Done() }, "the download stalled"},
		"silence in the middle": {func(w http.ResponseWriter, q *http.Request) {
			_, _ = w.Write([]byte("PK"))
			_ = http.NewResponseController(w).Flush()
			<-q.Context().Done()
		}, "the download stalled"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRegistry(t)
			r.answer = tt.answer
			if strings.HasPrefix(name, "silence") {
				r.timeout = 100 * time.Millisecond
			}

			_, err := r.Run(t.Context())
			wantError(t, err, "cannot download plugin.whl", tt.want)
			wantOnly(t, r.dir, "lock")
		})
	}
}

// A wheel that is the pinned one but holds another library cannot be unpacked.
func TestUnpackChecksTheLibrary(t *testing.T) {
	r := newRegistry(t)
	r.wheels[0].libraryXXH3 = strings.Repeat("0", 32)
	_, err := r.Run(t.Context())
	wantError(t, err, "unpack plugin.whl", "is damaged")
	wantOnly(t, r.dir, "lock")
}

func TestInstallEndsWithItsContext(t *testing.T) {
	r := newRegistry(t)
	requested := make(chan bool)
	r.answer = func(_ http.ResponseWriter, q *http.Request) { close(requested); <-q.Context().Done() }
	ctx, cancel := context.WithCancel(t.Context())
	go func() { <-requested; cancel() }()
	if _, err := r.Run(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("err = %v, want context canceled", err)
	}

	unlock, err := r.lock(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer unlock()
	if _, err := r.Run(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("while another process installs: err = %v, want context canceled", err)
	}
}

// The files of a killed installation do not disturb the next one.
func TestInstallGoesOverALeftover(t *testing.T) {
	r := newRegistry(t)
	put(t, filepath.Join(r.site()+".part", r.plugin), library[:10])
	put(t, r.wheelPath(r.wheels[0])+".part", append(bytes.Clone(r.files["plugin.whl"]), "more"...))
	if _, err := r.Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	wantOnly(t, r.dir, "lock", "small.so")
}

func TestAFileInPlaceOfTheCacheFolderIsAnError(t *testing.T) {
	r := newRegistry(t)
	put(t, r.dir, nil)
	_, err := r.Run(t.Context())
	wantError(t, err, "make the directory for a small plugin", r.dir)
}

func TestPlatformsWithoutAWheelAreNamed(t *testing.T) {
	for _, platform := range [][2]string{{"darwin", "arm64"}, {"windows", "amd64"}, {"linux", "riscv64"}} {
		_, err := CPU(platform[0], platform[1])
		wantError(t, err, "not for "+platform[0]+" on "+platform[1])
	}
}

// A wheel that was unpacked before the network failed is not fetched again.
func TestABundleContinuesWhereItStopped(t *testing.T) {
	r := newBundleRegistry(t)
	r.answer = func(w http.ResponseWriter, q *http.Request) {
		if q.URL.Path == "/libraries.whl" {
			http.NotFound(w, q)
			return
		}
		_, _ = w.Write(r.files["plugin.whl"])
	}

	_, err := r.Run(t.Context())
	wantError(t, err, "cannot download libraries.whl", "404", "put copies of its 2 wheels (plugin.whl and the others) into "+r.dir)
	if _, err := os.Stat(r.libraryPath()); err == nil {
		t.Error("half a bundle can be opened")
	}
	r.wantRequested(t, "plugin.whl libraries.whl")

	r.answer = nil
	if _, err := r.Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	r.wantRequested(t, "libraries.whl")
}

func TestADamagedBundleIsMadeAgain(t *testing.T) {
	for file, content := range map[string]string{
		"plugins/small.so":                strings.Repeat("x", len(library)),
		"nvidia/cu13/lib/libcublas.so.13": "tiny",
	} {
		t.Run(filepath.Base(file), func(t *testing.T) {
			r := newBundleRegistry(t)
			if _, err := r.Run(t.Context()); err != nil {
				t.Fatal(err)
			}

			put(t, filepath.Join(r.site(), file), []byte(content))
			r.offline = true
			_, err := r.Run(t.Context())
			wantError(t, err, "damaged", "offline mode is on")

			r.offline = false
			if _, err := r.Run(t.Context()); err != nil {
				t.Fatal(err)
			}
		})
	}
}

func TestABundleInTheCacheServesAMachineWithoutNetwork(t *testing.T) {
	r := newBundleRegistry(t)
	r.offline = true
	_, err := r.Run(t.Context())
	wantError(t, err, "a small plugin is not installed", "allow network access once")

	for name, content := range r.files {
		put(t, filepath.Join(r.dir, name), content)
	}
	put(t, filepath.Join(r.dir, "libraries.whl"), []byte("PK"))
	_, err = r.Run(t.Context())
	wantError(t, err, "libraries.whl is not the pinned wheel", "remove it")

	put(t, filepath.Join(r.dir, "libraries.whl"), r.files["libraries.whl"])
	if _, err = r.Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	r.wantRequested(t, "")
}

func TestABundleForAnotherPlatformIsNamed(t *testing.T) {
	r := newBundleRegistry(t)
	r.platform = "plan9/mips"
	_, err := r.Run(t.Context())
	wantError(t, err, "a small plugin can be fetched for plan9/mips, not for ")
}

func put(t *testing.T, path string, content []byte) {
	t.Helper()
	err := os.MkdirAll(filepath.Dir(path), 0o755)
	if err := errors.Join(err, os.WriteFile(path, content, 0o644)); err != nil {
		t.Fatal(err)
	}
}

func wantOnly(t *testing.T, dir string, names ...string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, e := range entries {
		got = append(got, e.Name())
	}
	if g, w := strings.Join(got, " "), strings.Join(names, " "); g != w {
		t.Errorf("%s holds %q, want %q", dir, g, w)
	}
}

func wantError(t *testing.T, err error, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if err == nil || !strings.Contains(err.Error(), text) {
			t.Errorf("err = %v, want %q in it", err, text)
		}
	}
}
