package cache

import (
	"bufio"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"os"

	"github.com/zeebo/xxh3"

	"carillon/internal/diskcache"
	"carillon/internal/durable"
)

// A list is stored as its items, and then one more item with the table of contents:
//
//	item    its bytes, and their CRC-32C as a uint32
//	table   for each item, the uint64 offset at which it ends; then the SHA-256 of all items
//	footer  the uint64 offset of the table; then the XXH3 of all bytes before it, as a uint64
//
// Numbers are little-endian. Only the program that has written a list ever reads it, so the format has no version.
const (
	checksumSize = 4
	offsetSize   = 8
	fileHashSize = 8
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// List is a sequence of byte strings on disk. It holds 8 bytes of memory for each, and is safe for concurrent use. The garbage
// collector closes a List that is no longer used.
type List struct {
	file listFile
	path string // "" unless the list is in a cache
	ends []int64
	hash Key
}

type listFile interface {
	io.ReaderAt
	io.Closer
}

// List returns the list that is cached under key. If there is none, it calls write to make it. Nothing is cached if write fails.
func (c *Cache) List(key Key, write func(*Writer) error) (*List, error) {
	if c == nil {
		return writeTemporary(write)
	}

	path := c.path(key)
	if list, err := openList(path); err == nil {
		return list, nil
	}

	list, err := c.writeList(path, write)
	if err != nil {
		return nil, err
	}

	c.trim()
	return list, nil
}

// Alias caches a list of c under a second key, without copying it.
func (c *Cache) Alias(key Key, list *List) {
	if c != nil && c.path(key) != list.path {
		_ = durable.Link(list.path, c.path(key)) // Without the alias, the list is only computed again.
	}
}

func writeTemporary(write func(*Writer) error) (*List, error) {
	file := &TempFile{}
	list, err := fill(file, write)
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}

	list.file = file
	return list, nil
}

func (c *Cache) writeList(path string, write func(*Writer) error) (_ *List, err error) {
	file, err := os.CreateTemp(c.dir, partialPrefix)
	if isRemoved(err) {
		return writeTemporary(write)
	}
	if err != nil {
		return nil, explainWrite(err, c.dir)
	}
	diskcache.Hold(file)

	defer func() {
		if err != nil {
			_ = file.Close()
			_ = os.Remove(file.Name())
		}
	}()

	list, err := fill(diskWriter{file: file, dir: c.dir}, write)
	if err != nil {
		return nil, err
	}

	// The open file stays readable if the cache has been removed.
	if err := durable.Rename(file.Name(), path); err != nil && !isRemoved(err) {
		return nil, explainWrite(err, c.dir)
	}

	list.file = file
	list.path = path
	return list, nil
}

// Writer appends items to a new list.
type Writer struct {
	out  *bufio.Writer
	sum  hash.Hash
	size int64
	ends []int64
}

// Append adds an item. The caller may reuse its bytes afterwards.
func (w *Writer) Append(item []byte) error {
	checksum := binary.LittleEndian.AppendUint32(nil, crc32.Checksum(item, castagnoli))
	w.size += int64(len(item) + checksumSize)
	w.ends = append(w.ends, w.size)

	w.sum.Write(binary.LittleEndian.AppendUint64(nil, uint64(len(item))))
	w.sum.Write(item)

	_, _ = w.out.Write(item) // The next write returns the error again.
	_, err := w.out.Write(checksum)
	return err
}

// fill writes a whole list to out, and returns it without its file.
func fill(out io.Writer, write func(*Writer) error) (*List, error) {
	fileHash := xxh3.New()
	w := &Writer{out: bufio.NewWriterSize(io.MultiWriter(out, fileHash), 64<<10), sum: sha256.New()}
	if err := write(w); err != nil {
		return nil, err
	}

	list := &List{ends: w.ends, hash: Key(w.sum.Sum(nil))}
	footer := binary.LittleEndian.AppendUint64(nil, uint64(w.size))

	var table []byte
	for _, end := range list.ends {
		table = binary.LittleEndian.AppendUint64(table, uint64(end))
	}
	if err := w.Append(append(table, list.hash[:]...)); err != nil {
		return nil, err
	}

	_, _ = w.out.Write(footer) // Flush returns the error.
	if err := w.out.Flush(); err != nil {
		return nil, err
	}

	_, err := out.Write(fileHash.Sum(nil))
	return list, err
}

func openList(path string) (*List, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	diskcache.Hold(file)
	diskcache.Touch(path)

	info, err := file.Stat()
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}

	list := &List{file: file, path: path}
	size := info.Size() - fileHashSize
	if err := list.verify(size); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	if err := list.readTable(size); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return list, nil
}

// verify compares the first size bytes of the file with the hash that follows them. The checksums of the items would show damage only
// when it is too late to compute the list again.
func (l *List) verify(size int64) error {
	var want [fileHashSize]byte
	if _, err := l.file.ReadAt(want[:], size); err != nil {
		return err
	}

	got := xxh3.New()
	if _, err := io.Copy(got, io.NewSectionReader(l.file, 0, size)); err != nil {
		return err
	}
	if [fileHashSize]byte(got.Sum(nil)) != want {
		return l.damaged()
	}
	return nil
}

// readTable reads the table of contents of a file whose hash follows after size bytes.
func (l *List) readTable(size int64) error {
	var footer [offsetSize]byte
	if _, err := l.file.ReadAt(footer[:], size-offsetSize); err != nil {
		return err
	}

	tableAt := int64(binary.LittleEndian.Uint64(footer[:]))
	if tableAt < 0 || tableAt > size-offsetSize-checksumSize-sha256.Size {
		return l.damaged()
	}

	table, err := l.read(tableAt, size-offsetSize)
	if err != nil {
		return err
	}

	offsets := table[:len(table)-sha256.Size]
	l.hash = Key(table[len(offsets):])
	l.ends = make([]int64, 0, len(offsets)/offsetSize)
	for ; len(offsets) >= offsetSize; offsets = offsets[offsetSize:] {
		l.ends = append(l.ends, int64(binary.LittleEndian.Uint64(offsets)))
	}
	return nil
}

// Len returns the number of items.
func (l *List) Len() int { return len(l.ends) }

// Hash identifies the items.
func (l *List) Hash() Key { return l.hash }

// Size returns the size of item i in bytes.
func (l *List) Size(i int) int { return int(l.ends[i]-l.start(i)) - checksumSize }

// Item reads item i.
func (l *List) Item(i int) ([]byte, error) { return l.read(l.start(i), l.ends[i]) }

func (l *List) start(i int) int64 {
	if i == 0 {
		return 0
	}
	return l.ends[i-1]
}

// read returns the item in the bytes [from, to) of the file.
func (l *List) read(from, to int64) ([]byte, error) {
	stored := make([]byte, to-from)
	if _, err := l.file.ReadAt(stored, from); err != nil {
		return nil, fmt.Errorf("read the dataset cache: %w", err)
	}

	item := stored[:len(stored)-checksumSize]
	if crc32.Checksum(item, castagnoli) != binary.LittleEndian.Uint32(stored[len(item):]) {
		return nil, l.damaged()
	}
	return item, nil
}

// damaged removes the list from the cache, and returns the error for its reader.
func (l *List) damaged() error {
	if l.path == "" {
		return errors.New("a temporary copy of the dataset is damaged: check the disk, and run the command again")
	}

	_ = os.Remove(l.path)
	return fmt.Errorf("%s in the dataset cache was damaged, and has been removed: run the command again", l.path)
}

// Close releases the list's file.
func (l *List) Close() error { return l.file.Close() }
