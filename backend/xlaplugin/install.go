// Package xlaplugin installs XLA's plugins: shared libraries that their packagers publish as Python
// wheels. Versions and hashes are fixed, and a damaged library is never used.
package xlaplugin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize/english"
	"github.com/gofrs/flock"

	"carillon/internal/download"
	"carillon/internal/durable"
	"carillon/internal/errcode"
	"carillon/internal/filesystem"
)

// Source says where wheels come from. The zero value selects the index that PIP_INDEX_URL names, or else PyPI.
type Source struct {
	Offline bool   // use no network
	Folder  string // directory of downloaded wheels, which implies Offline; if "", the bundle's directory is searched
	Index   string // the address of a package index
}

// An Installer installs a bundle in a directory of its own.
type Installer struct {
	Bundle
	dir      string
	offline  bool
	wheelDir string // the directory of wheels from the Source, or ""
	index    index  // the package index; "" means PyPI
	lookUp   func(context.Context, wheel) (url string, err error)
	timeout  time.Duration
	progress io.Writer
}

// New returns an installer that puts a bundle into a subdirectory of dir, and writes its messages to progress.
func New(b Bundle, dir string, from Source, progress io.Writer) Installer {
	in := Installer{
		Bundle:   b,
		dir:      filepath.Join(dir, b.name),
		offline:  from.Offline || from.Folder != "",
		wheelDir: from.Folder,
		index:    index(cmp.Or(from.Index, os.Getenv(IndexEnv))),
		lookUp:   lookUp,
		timeout:  download.Silence,
		progress: progress,
	}
	if in.index != "" {
		in.lookUp = in.index.lookUp
	}
	return in
}

// site returns the directory with the bundle's files, which is laid out like pip's site-packages.
func (in Installer) site() string { return filepath.Join(in.dir, "site") }

// libraryPath returns the path of the installed plugin.
func (in Installer) libraryPath() string {
	if in.libraryOnly {
		return filepath.Join(in.dir, path.Base(in.plugin))
	}
	return filepath.Join(in.site(), in.plugin)
}

// wheelPath returns where the user may put a copy of the wheel.
func (in Installer) wheelPath(w wheel) string {
	return filepath.Join(cmp.Or(in.wheelDir, in.dir), w.name)
}

// HaveWheels reports whether all wheels are on the local disk, so that Run needs no network.
func (in Installer) HaveWheels() bool { return len(in.missingWheels()) == 0 }

func (in Installer) missingWheels() []wheel {
	return slices.DeleteFunc(slices.Clone(in.wheels), func(w wheel) bool {
		_, err := os.Stat(in.wheelPath(w))
		return err == nil
	})
}

// Run returns the library's path. A missing or damaged bundle is installed first: from copies of the
// wheels in the cache, else from the network. Several processes may call it at once: one fetches, the
// others wait. An interrupted call leaves no plugin behind.
func (in Installer) Run(ctx context.Context) (string, error) {
	// Checking needs no lock, because an installation becomes visible atomically, by a rename.
	if in.Check() == nil {
		return in.libraryPath(), nil
	}
	if err := in.checkInstallable(); err != nil {
		return "", err
	}

	unlock, err := in.lock(ctx)
	if err != nil {
		return "", err
	}
	defer unlock()

	// Another process may have installed the bundle in the meantime.
	err = in.Check()
	if err == nil {
		return in.libraryPath(), nil
	}
	if !errors.Is(err, fs.ErrNotExist) {
		fmt.Fprintf(in.progress, "%v; installing it again\n", err)
	}

	err = in.install(ctx)
	return in.libraryPath(), err
}

// checkInstallable returns an error if the bundle cannot be installed here. It is called
// before a directory or a lock is made.
func (in Installer) checkInstallable() error {
	if runtime.GOOS+"/"+runtime.GOARCH != in.platform {
		return fmt.Errorf("%s can be fetched for %s, not for %s/%s; name a plugin file instead",
			in.description, in.platform, runtime.GOOS, runtime.GOARCH)
	}
	if !in.offline || in.HaveWheels() {
		return nil
	}
	if in.wheelDir != "" {
		return in.missingWheelsError()
	}

	err := in.Check()
	if errors.Is(err, fs.ErrNotExist) {
		err = fmt.Errorf("%s is not installed", in.description)
	}
	return fmt.Errorf("%w, and %w; allow network access once, or %s", err, ErrOffline, in.hint())
}

// ErrOffline is wrapped by Run's error if the plugin would have to be fetched.
var ErrOffline = errcode.New(errcode.Offline, "offline mode is on")

func (in Installer) missingWheelsError() error {
	if info, err := os.Stat(in.wheelDir); err != nil || !info.IsDir() {
		return fmt.Errorf("%s is not a directory; expected one with the wheels of %s", in.wheelDir, in.description)
	}

	var files, requirements []string
	for _, w := range in.missingWheels() {
		files = append(files, w.name)
		requirements = append(requirements, w.requirement())
	}
	return fmt.Errorf("%s lacks %s; pip can download them as %s",
		in.wheelDir, english.WordSeries(files, "and"), strings.Join(requirements, " "))
}

// ErrDownload is wrapped by Run's error if a wheel could not be fetched.
var ErrDownload = errors.New("cannot download")

// hint says what the user can do if the network fails.
func (in Installer) hint() string {
	if len(in.wheels) == 1 {
		return fmt.Sprintf("put a copy of %s into %s", in.wheels[0].name, in.dir)
	}
	return fmt.Sprintf("put copies of its %d wheels (%s and the others) into %s", len(in.wheels), in.wheels[0].name, in.dir)
}

// lock makes the directory and holds its lock file until unlock is called. The kernel
// releases the lock of a process that dies.
func (in Installer) lock(ctx context.Context) (unlock func(), err error) {
	if err := os.MkdirAll(in.dir, 0o755); err != nil {
		return nil, fmt.Errorf("make the directory for %s: %w", in.description, err)
	}

	l := flock.New(filepath.Join(in.dir, "lock"))
	ok, err := l.TryLock()
	if err == nil && !ok {
		fmt.Fprintln(in.progress, "waiting for another process that installs", in.description)
		_, err = l.TryLockContext(ctx, 50*time.Millisecond)
	}
	if filesystem.LacksLocks(err) {
		return nil, fmt.Errorf("the file system of %s has no file locks (%w); set XDG_CACHE_HOME to a directory on another one",
			in.dir, err)
	}
	if err != nil {
		return nil, fmt.Errorf("lock %s: %w", l.Path(), err)
	}
	return func() { _ = l.Close() }, nil
}

// install unpacks all wheels into a staging directory, checks the library there, and moves the result into place.
// The caller must hold the lock. The staging directory has a fixed name, so that an interrupted installation is
// resumed by the next one, and leftovers do not fill the disk.
func (in Installer) install(ctx context.Context) error {
	partial := in.site() + ".part"
	if len(in.wheels) > 1 {
		fmt.Fprintf(in.progress, "installing %s, once: %d MB into %s\n", in.description, in.Size()/1_000_000, in.dir)
	}
	for _, w := range in.wheels {
		if err := in.add(ctx, w, partial); err != nil {
			return err
		}
	}

	if err := in.wheels[0].check(filepath.Join(partial, in.plugin)); err != nil {
		return errors.Join(fmt.Errorf("unpack %s: %w", in.wheels[0].name, err), os.RemoveAll(partial))
	}
	if err := in.moveIntoPlace(partial); err != nil {
		return err
	}

	fmt.Fprintf(in.progress, "installed %s: %s\n", in.description, in.libraryPath())
	if in.notice != "" {
		fmt.Fprintln(in.progress, in.notice)
	}
	return nil
}

func (in Installer) moveIntoPlace(partial string) error {
	if in.libraryOnly {
		err := durable.Rename(filepath.Join(partial, in.plugin), in.libraryPath())
		return errors.Join(err, os.RemoveAll(partial))
	}
	if err := os.RemoveAll(in.site()); err != nil {
		return err
	}
	return durable.Rename(partial, in.site())
}

// add unpacks a wheel into dir, unless it is there already.
func (in Installer) add(ctx context.Context, w wheel, dir string) error {
	if _, err := readStamp(dir, w); err == nil {
		return nil
	}

	file := in.wheelPath(w)
	_, err := os.Stat(file)
	hasLocalCopy := !errors.Is(err, fs.ErrNotExist)
	if hasLocalCopy {
		if err := w.checkWheel(file); err != nil {
			return fmt.Errorf("%w; remove it", err)
		}
	} else {
		// A downloaded wheel is kept only until it is unpacked.
		file += ".part"
		defer func() { _ = download.Remove(file) }()
		if err := in.fetch(ctx, w, file); err != nil {
			return fmt.Errorf("%w; try again, or %s", err, in.hint())
		}
	}

	files, err := in.unpack(file, dir)
	if err != nil {
		return fmt.Errorf("unpack %s: %w", w.name, err)
	}
	return writeStamp(dir, w, files)
}

// Check returns nil if all files are there with their right sizes and the plugin's library
// has the pinned hash.
func (in Installer) Check() error {
	if in.libraryOnly {
		return in.wheels[0].check(in.libraryPath())
	}

	for _, w := range in.wheels {
		files, err := readStamp(in.site(), w)
		if err != nil {
			return err
		}
		for name, size := range files {
			info, err := os.Stat(filepath.Join(in.site(), name))
			if err != nil {
				return err
			}
			if info.Size() != size {
				return fmt.Errorf("%s is damaged: %s has %d bytes, expected %d", in.description, name, info.Size(), size)
			}
		}
	}

	return in.wheels[0].check(in.libraryPath())
}
