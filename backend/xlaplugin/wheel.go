package xlaplugin

import (
	"crypto/sha256"
	"fmt"
	"os"

	"github.com/zeebo/xxh3"

	"carillon/internal/filesystem"
)

// A wheel is a published Python package file, pinned by its hash. The fields about the library are set only for the
// wheel that contains the plugin itself.
type wheel struct {
	pkg, version string
	description  string // the package's contents, for messages
	name         string
	sha256       string // the wheel's hash, which pins the file that was reviewed
	size         int64

	// The library is checked at every start by its size and a fast hash. That detects
	// damage, not attacks: whoever can write to the user's cache can do worse anyway.
	librarySize int64
	libraryXXH3 string // the library's 128-bit XXH3 hash, in hex
	asyncOffset int    // CPU plugin only: byte offset of the field xla::PjRtCpuClient::asynchronous_
}

func (w wheel) requirement() string { return w.pkg + "==" + w.version }

// check verifies the size and hash of the plugin's library at path. If the file is missing, the error wraps
// fs.ErrNotExist.
func (w wheel) check(path string) error {
	info, err := os.Stat(path)
	if err != nil {
		return fmt.Errorf("%s: %w", w.description, err)
	}
	if info.Size() != w.librarySize {
		return fmt.Errorf("%s %s is damaged: %d bytes, expected %d", w.description, path, info.Size(), w.librarySize)
	}

	sum, err := filesystem.HashFile(path, xxh3.New128())
	if err != nil {
		return fmt.Errorf("read %s: %w", w.description, err)
	}
	if sum != w.libraryXXH3 {
		return fmt.Errorf("%s %s is damaged: xxh3 %s, expected %s", w.description, path, sum, w.libraryXXH3)
	}
	return nil
}

// checkWheel returns nil if the file is the pinned wheel.
func (w wheel) checkWheel(path string) error {
	sum, err := filesystem.HashFile(path, sha256.New())
	if err != nil {
		return fmt.Errorf("read the wheel: %w", err)
	}
	if sum != w.sha256 {
		return fmt.Errorf("%s is not the pinned wheel: sha256 %s, expected %s", path, sum, w.sha256)
	}
	return nil
}
