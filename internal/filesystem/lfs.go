package filesystem

import (
	"errors"
	"io"
)

// ErrLFSPointer means that a file is a Git LFS pointer.
var ErrLFSPointer = errors.New("the file is a Git LFS pointer: run git lfs pull in its directory")

// IsLFSPointer reports whether a file is the pointer that a clone without Git LFS has in place of a large file (Git LFS
// specification, "The Pointer"). It returns false if the file cannot be read.
func IsLFSPointer(file io.ReaderAt) bool {
	const prefix = "version https://git-lfs"

	start := make([]byte, len(prefix))
	n, _ := file.ReadAt(start, 0)
	return string(start[:n]) == prefix
}
