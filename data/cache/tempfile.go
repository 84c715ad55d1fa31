package cache

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"sync/atomic"

	"carillon/internal/diskcache"
)

// MaxInMemory is the size in bytes up to which a TempFile stays in memory. Only tests change it.
var MaxInMemory = 8 << 20

// TempFile is written once, and can then be read by several goroutines. A small one is in memory. A large one is an unlinked file,
// which disappears however the process ends. The zero value is empty, and ready for use.
type TempFile struct {
	OnDisk bool // even a small content is not kept in memory

	memory []byte
	disk   diskWriter // without a file while the content is in memory
	size   int64
}

// Write implements io.Writer.
func (t *TempFile) Write(b []byte) (int, error) {
	t.size += int64(len(b))
	if t.size <= int64(MaxInMemory) && !t.OnDisk {
		t.memory = append(t.memory, b...)
		return len(b), nil
	}

	if t.disk.file == nil {
		if err := t.moveToDisk(); err != nil {
			return 0, err
		}
	}
	return t.disk.Write(b)
}

func (t *TempFile) moveToDisk() error {
	// The temporary directory is often a tmpfs, where the file would take up memory after all.
	dir, err := diskcache.Root()
	if err != nil {
		dir = os.TempDir()
	}

	file, err := os.CreateTemp(dir, "dataset-")
	if isRemoved(err) {
		dir = os.TempDir()
		file, err = os.CreateTemp(dir, "dataset-")
	}
	if err != nil {
		return explainWrite(err, dir)
	}
	if err := os.Remove(file.Name()); err != nil && !isRemoved(err) {
		return errors.Join(err, file.Close())
	}

	t.disk = diskWriter{file: file, dir: dir}
	_, err = t.disk.Write(t.memory)
	t.memory = nil
	return err
}

// ReadAt implements io.ReaderAt.
func (t *TempFile) ReadAt(b []byte, offset int64) (int, error) {
	if t.disk.file == nil {
		return bytes.NewReader(t.memory).ReadAt(b, offset)
	}
	return t.disk.file.ReadAt(b, offset)
}

// Reader returns a new reader of the whole content.
func (t *TempFile) Reader() *io.SectionReader { return io.NewSectionReader(t, 0, t.size) }

// Close frees the memory or the disk space.
func (t *TempFile) Close() error {
	t.memory = nil
	if t.disk.file == nil {
		return nil
	}
	return t.disk.file.Close()
}

var written atomic.Int64

// Written returns how many bytes of datasets this process has written to the cache and to temporary files.
func Written() int64 { return written.Load() }

// diskWriter counts the bytes that it writes to a file in dir, and explains a failure.
type diskWriter struct {
	file *os.File
	dir  string
}

func (d diskWriter) Write(b []byte) (int, error) {
	n, err := d.file.Write(b)
	written.Add(int64(n))
	if err != nil {
		return n, explainWrite(err, d.dir)
	}
	return n, nil
}

func explainWrite(err error, dir string) error {
	return fmt.Errorf("the dataset cannot be kept on disk: %w; free space in %s, or set XDG_CACHE_HOME to another directory", err, dir)
}
