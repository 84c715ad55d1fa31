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

// Source says where wheels come from. The zero value is the index of IndexEnv, or else the public one.
type Source struct {
	Offline bool   // use no network
	Folder  string // has the wheels, and implies Offline; "": the bundle's own folder may have copies
	Index   string // the address of a package index
}

// An Installer installs a bundle in a folder of its own.
type Installer struct {
	Bundle
	dir      string
	offline  bool
	folder   string // see Source
	index    index  // "": the public one
	lookUp   func(context.Context, wheel) (url string, err error)
	timeout  time.Duration
	progress io.Writer
}

// New returns the installer of a bundle. It has a folder in dir, and tells progress what it does.
func New(b Bundle, dir string, from Source, progress io.Writer) Installer {
	in := Installer{
		Bundle: b, dir: filepath.Join(dir, b.name), offline: from.Offline || from.Folder != "", folder: from.Folder,
		lookUp: lookUp, timeout: download.Silence, progress: progress,
	}
	if in.index = index(cmp.Or(from.Index, os.Getenv(IndexEnv))); in.index != "" {
		in.lookUp = in.index.lookUp
	}
	return in
}

// site is the folder with the bundle's files, laid out as pip does.
func (in Installer) site() string { return filepath.Join(in.dir, "site") }

// Library is the path of the installed plugin.
func (in Installer) Library() string {
	if in.libraryOnly {
		return filepath.Join(in.dir, path.Base(in.plugin))
	}
	return filepath.Join(in.site(), in.plugin)
}

// wheelPath is where a person may put a copy of the wheel.
func (in Installer) wheelPath(w wheel) string {
	return filepath.Join(cmp.Or(in.folder, in.dir), w.name)
}

// HaveWheels reports whether there are copies of all wheels.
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
	// The usual case takes no lock: a bundle appears by rename, complete or not at all.
	if in.Check() == nil {
		return in.Library(), nil
	}
	if err := in.checkInstallable(); err != nil {
		return "", err
	}
	unlock, err := in.lock(ctx)
	if err != nil {
		return "", err
	}
	defer unlock()
	err = in.Check()
	if err == nil { // another process was faster
		return in.Library(), nil
	}
	if !errors.Is(err, fs.ErrNotExist) {
		fmt.Fprintf(in.progress, "%v; installing it again\n", err)
	}
	return in.Library(), in.install(ctx)
}

// checkInstallable returns an error if the bundle cannot be installed here. It is called
// before a folder or a lock is made.
func (in Installer) checkInstallable() error {
	if runtime.GOOS+"/"+runtime.GOARCH != in.platform {
		return fmt.Errorf("%s can be fetched for %s, not for %s/%s; name a plugin file instead",
			in.what, in.platform, runtime.GOOS, runtime.GOARCH)
	}
	if !in.offline || in.HaveWheels() {
		return nil
	}
	if in.folder != "" {
		return in.missingWheelsError()
	}
	err := in.Check()
	if errors.Is(err, fs.ErrNotExist) {
		err = fmt.Errorf("%s is not installed", in.what)
	}
	return fmt.Errorf("%w, and %w; allow network access once, or %s", err, ErrOffline, in.hint())
}

// ErrOffline is in the chain of Run's error if the plugin would have to be fetched.
var ErrOffline = errcode.New(errcode.Offline, "offline mode is on")

func (in Installer) missingWheelsError() error {
	if info, err := os.Stat(in.folder); err != nil || !info.IsDir() {
		return fmt.Errorf("%s is not a folder; expected one with the wheels of %s", in.folder, in.what)
	}
	var files, requirements []string
	for _, w := range in.missingWheels() {
		files = append(files, w.name)
		requirements = append(requirements, w.requirement())
	}
	return fmt.Errorf("%s lacks %s; pip can download them as %s",
		in.folder, english.WordSeries(files, "and"), strings.Join(requirements, " "))
}

// ErrDownload is in the chain of Run's error if a wheel could not be fetched.
var ErrDownload = errors.New("cannot download")

// hint says what a person can do if the network fails.
func (in Installer) hint() string {
	if len(in.wheels) == 1 {
		return fmt.Sprintf("put a copy of %s into %s", in.wheels[0].name, in.dir)
	}
	return fmt.Sprintf("put copies of its %d wheels (%s and the others) into %s", len(in.wheels), in.wheels[0].name, in.dir)
}

// lock makes the folder and holds its lock file until unlock is called. The kernel
// releases the lock of a process that dies.
func (in Installer) lock(ctx context.Context) (unlock func(), err error) {
	if err := os.MkdirAll(in.dir, 0o755); err != nil {
		return nil, fmt.Errorf("make the folder for %s: %w", in.what, err)
	}
	l := flock.New(filepath.Join(in.dir, "lock"))
	ok, err := l.TryLock()
	if err == nil && !ok {
		fmt.Fprintln(in.progress, "waiting for another process that installs", in.what)
		_, err = l.TryLockContext(ctx, 50*time.Millisecond)
	}
	if filesystem.LacksLocks(err) {
		return nil, fmt.Errorf("the file system of %s has no file locks (%w); set XDG_CACHE_HOME to a folder on another one", in.dir, err)
	}
	if err != nil {
		return nil, fmt.Errorf("lock %s: %w", l.Path(), err)
	}
	return func() { _ = l.Close() }, nil
}

// install unpacks all wheels into a partial folder, checks the library there and moves the
// result into place. The caller holds the lock. The partial folder has a fixed name: the
// next installation continues a killed one, so leftovers do not fill the disk.
func (in Installer) install(ctx context.Context) error {
	partial := in.site() + ".part"
	if len(in.wheels) > 1 {
		fmt.Fprintf(in.progress, "installing %s, once: %d MB into %s\n", in.what, in.Size()/1_000_000, in.dir)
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
	fmt.Fprintf(in.progress, "installed %s: %s\n", in.what, in.Library())
	if in.notice != "" {
		fmt.Fprintln(in.progress, in.notice)
	}
	return nil
}

func (in Installer) moveIntoPlace(partial string) error {
	if in.libraryOnly {
		return errors.Join(durable.Rename(filepath.Join(partial, in.plugin), in.Library()), os.RemoveAll(partial))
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
	if _, err := os.Stat(file); errors.Is(err, fs.ErrNotExist) {
		file += ".part"
		defer download.Remove(file)
		if err := in.fetch(ctx, w, file); err != nil {
			return fmt.Errorf("%w; try again, or %s", err, in.hint())
		}
	} else if err := w.checkWheel(file); err != nil {
		return fmt.Errorf("%w; remove it", err)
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
		return in.wheels[0].check(in.Library())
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
				return fmt.Errorf("%s is damaged: %s has %d bytes, expected %d", in.what, name, info.Size(), size)
			}
		}
	}
	return in.wheels[0].check(in.Library())
}
