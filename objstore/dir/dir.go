// Package dir keeps objects as files in a directory. Several machines can share it through
// a network file system that supports hard links and file locks.
//
// PutIfAbsent writes the object to a file under .tmp, syncs it to disk, and gives it its
// name with link(2), which fails if the name is taken. CompareAndSwap holds a file lock,
// compares the hash of the content, and renames. Both then sync the directory.
//
// Other accounts may write to the directory, so each call works in an os.Root, and follows no symbolic link out of it.
//
// A process that is killed leaves at most an empty hidden directory, or a file under .tmp; Open removes such files when
// they are a day old. If the disk is full, the call returns objstore.ErrFull and leaves
// nothing of the object. A call that needs links or locks returns errors.ErrUnsupported if the file system has none.
package dir

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/gofrs/flock"

	"carillon/internal/durable"
	"carillon/internal/filesystem"
	"carillon/objstore"
)

var _ objstore.Store = (*Store)(nil)

// Store is a directory of objects. It holds no open files between calls.
type Store struct{ root string }

// staleAfter is the age at which a file under .tmp is taken to be left over from a killed process.
const staleAfter = 24 * time.Hour

// Open returns the store in the directory path, and creates the directory if necessary.
func Open(path string) (*Store, error) {
	if path == "" {
		return nil, errors.New("open store: the path is empty")
	}

	root, err := filepath.Abs(path)
	if err != nil {
		return nil, fmt.Errorf("open store: %w", err)
	}

	s := &Store{root: root}
	if err := createRoot(root); err != nil {
		return nil, s.explain("open store", err)
	}
	err = s.sweep()
	return s, s.explain("open store", err)
}

// The store keeps its own files under these names.
const (
	tmpDir    = ".tmp"
	tmpPrefix = "put-"
	lockFile  = ".lock"
)

func (s *Store) path(key string) string {
	return filepath.Join(s.root, filepath.FromSlash(key))
}

// sweep creates the directory for temporary files, and removes stale files that killed processes have left in it.
func (s *Store) sweep() error {
	root, err := os.OpenRoot(s.root)
	if err != nil {
		return err
	}
	defer root.Close()

	if err := mkdirAll(root, tmpDir); err != nil {
		return err
	}

	names, err := fs.Glob(root.FS(), tmpDir+"/"+tmpPrefix+"*")
	for _, name := range names {
		if info, err := root.Lstat(name); err == nil && time.Since(info.ModTime()) > staleAfter {
			_ = root.Remove(name) // Another process may remove the file first.
		}
	}
	return err
}

// PutIfAbsent implements objstore.Store.
func (s *Store) PutIfAbsent(ctx context.Context, key string, r io.Reader, size int64) error {
	if err := objstore.CheckCall(ctx, key); err != nil {
		return err
	}

	root, err := os.OpenRoot(s.root)
	if err != nil {
		return s.explain("put "+key, err)
	}
	defer root.Close()

	if _, err := root.Lstat(key); err == nil {
		return s.alreadyExists(key)
	}

	tmp, err := write(ctx, root, func(w io.Writer) error {
		return objstore.CopyExactly(w, r, key, size)
	})
	if err != nil {
		return s.explain("put "+key, err)
	}
	defer root.Remove(tmp)

	err = publish(root, tmp, key, root.Link)
	if errors.Is(err, fs.ErrExist) {
		return s.alreadyExists(key)
	}
	return s.explain("put "+key, err)
}

// alreadyExists returns ErrExist after syncing the directory: the process that wrote the object
// may have been killed before its own sync, and the caller relies on the object.
func (s *Store) alreadyExists(key string) error {
	if err := durable.Sync(filepath.Dir(s.path(key))); err != nil {
		return s.explain("put "+key, err)
	}
	return fmt.Errorf("put %s: %w", key, objstore.ErrExist)
}

// Get implements objstore.Store.
func (s *Store) Get(ctx context.Context, key string, off, n int64) (io.ReadCloser, objstore.Info, error) {
	if err := objstore.CheckCall(ctx, key); err != nil {
		return nil, objstore.Info{}, err
	}

	f, err := os.OpenInRoot(s.root, key)
	if isNotExist(err) {
		return nil, objstore.Info{}, fmt.Errorf("get %s: %w", key, objstore.ErrNotExist)
	}
	if err != nil {
		return nil, objstore.Info{}, fmt.Errorf("get %s: %w", key, err)
	}

	r, info, err := openRange(f, key, off, n)
	if err != nil {
		f.Close()
	}
	return r, info, err
}

// openRange returns a reader for n bytes of f, starting at off. A file of up to MaxSwap bytes is read into memory
// first, so that its ETag is computed from the same bytes that are returned.
func openRange(f *os.File, key string, off, n int64) (io.ReadCloser, objstore.Info, error) {
	stat, err := f.Stat()
	if err != nil {
		return nil, objstore.Info{}, err
	}
	if !stat.Mode().IsRegular() {
		return nil, objstore.Info{}, fmt.Errorf("get %s: this is a directory, not an object: %w", key, objstore.ErrNotExist)
	}

	info := objstore.Info{Size: stat.Size()}
	from, to, err := objstore.ClampRange(key, info.Size, off, n)
	if err != nil {
		return nil, info, err
	}

	if info.Size > objstore.MaxSwap {
		return readCloser{Reader: io.NewSectionReader(f, from, to-from), Closer: f}, info, nil
	}

	b, err := io.ReadAll(f)
	if err != nil {
		return nil, info, err
	}
	if int64(len(b)) != info.Size {
		return nil, info, fmt.Errorf("get %s: read %d of %d bytes", key, len(b), info.Size)
	}

	info.ETag = objstore.SHA256(b)
	return io.NopCloser(bytes.NewReader(b[from:to])), info, f.Close()
}

type readCloser struct {
	io.Reader
	io.Closer
}

// lockRetryInterval is the time between two attempts to take the lock. A swap takes
// milliseconds.
const lockRetryInterval = 2 * time.Millisecond

// CompareAndSwap implements objstore.Store.
func (s *Store) CompareAndSwap(ctx context.Context, key, old string, value []byte) (tag string, err error) {
	if err := objstore.CheckSwap(ctx, key, value); err != nil {
		return "", err
	}

	root, err := os.OpenRoot(s.root)
	if err != nil {
		return "", s.explain("swap "+key, err)
	}
	defer root.Close()

	if err := createLockFile(ctx, root); err != nil {
		return "", s.explain("swap "+key, err)
	}

	lock := flock.New(s.path(lockFile))
	_, err = lock.TryLockContext(ctx, lockRetryInterval)
	if filesystem.LacksLocks(err) {
		return "", unsupported("file locks", err)
	}
	if err != nil {
		return "", s.explain("swap "+key+": wait for the lock "+lock.Path(), err)
	}
	defer func() { err = errors.Join(err, lock.Close()) }()

	current, err := etag(root, key)
	if err != nil {
		return "", err
	}
	if current != old {
		return "", fmt.Errorf("swap %s: %w", key, objstore.ErrStale)
	}

	tmp, err := write(ctx, root, func(w io.Writer) error {
		_, err := w.Write(value)
		return err
	})
	if err != nil {
		return "", s.explain("swap "+key, err)
	}
	defer root.Remove(tmp)

	if err := publish(root, tmp, key, root.Rename); err != nil {
		return "", s.explain("swap "+key, err)
	}
	return objstore.SHA256(value), nil
}

// etag returns the object's tag, "" if there is no object.
func etag(root *os.Root, key string) (string, error) {
	b, err := root.ReadFile(key)
	if isNotExist(err) {
		return "", nil
	}
	if err != nil {
		return "", fmt.Errorf("swap %s: %w", key, err)
	}
	return objstore.SHA256(b), nil
}

// List implements objstore.Store.
func (s *Store) List(ctx context.Context, prefix string, fn func(key string) error) error {
	keys, err := s.keys(prefix)
	if err != nil {
		return fmt.Errorf("list %s: %w", prefix, err)
	}

	for _, key := range keys {
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := fn(key); err != nil {
			return err
		}
	}
	return nil
}

// keys returns the sorted keys with a prefix. It walks only the directory that can contain
// them, and skips files that disappear during the walk.
func (s *Store) keys(prefix string) (keys []string, err error) {
	top := s.root
	if i := strings.LastIndexByte(prefix, '/'); i > 0 {
		top = s.path(prefix[:i])
	}

	err = filepath.WalkDir(top, func(path string, d fs.DirEntry, err error) error {
		if isNotExist(err) {
			return nil
		}
		if err != nil {
			return err
		}

		isHidden := path != top && strings.HasPrefix(d.Name(), ".")
		if isHidden && d.IsDir() {
			return fs.SkipDir
		}
		if isHidden || !d.Type().IsRegular() {
			return nil
		}

		rel, err := filepath.Rel(s.root, path)
		if err != nil {
			return err
		}
		if key := filepath.ToSlash(rel); strings.HasPrefix(key, prefix) {
			keys = append(keys, key)
		}
		return nil
	})

	// WalkDir visits a/b before a-b, which is not the order of the keys.
	slices.Sort(keys)
	return keys, err
}

// Remove implements objstore.Store. It also removes directories that become empty.
func (s *Store) Remove(ctx context.Context, key string) error {
	if err := objstore.CheckCall(ctx, key); err != nil {
		return err
	}

	root, err := os.OpenRoot(s.root)
	if err != nil {
		return s.explain("remove "+key, err)
	}
	defer root.Close()

	err = root.Remove(key)
	if isNotExist(err) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("remove %s: %w", key, err)
	}

	for parent := filepath.Dir(key); parent != "."; parent = filepath.Dir(parent) {
		if root.Remove(parent) != nil {
			break // The directory is not empty, or has already been removed.
		}
	}
	return nil
}

// isNotExist reports whether err means that there is no such object.
func isNotExist(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)
}

// explain adds the operation to an error and, if a person must act, what to do.
func (s *Store) explain(op string, err error) error {
	link, ok := errors.AsType[*os.LinkError](err)
	isLink := ok && link.Op == "linkat" // Rename returns a LinkError too.

	switch {
	case err == nil:
		return nil
	case isLink && filesystem.LacksLinks(err):
		return unsupported("hard links", link.Err)
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return fmt.Errorf("%s: %w: free space on the disk of %s or choose another store: %w", op, objstore.ErrFull, s.root, err)
	case errors.Is(err, fs.ErrPermission), errors.Is(err, syscall.EROFS):
		return fmt.Errorf("%s: the store %s is not writable: %w", op, s.root, err)
	}
	return fmt.Errorf("%s: %w", op, err)
}

// unsupported returns the error for a feature that the store's file system lacks.
func unsupported(feature string, cause error) error {
	return fmt.Errorf("%w: the file system has no %s (%v); set store to a directory on another file system, or to a bucket",
		errors.ErrUnsupported, feature, cause)
}
