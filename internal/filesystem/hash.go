package filesystem

import (
	"encoding/hex"
	"hash"
	"io"
	"os"
)

// HashFile returns the hash of a file's bytes in hexadecimal.
func HashFile(path string, h hash.Hash) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()

	// The wrappers hide WriteTo and ReadFrom, with which CopyBuffer would ignore the large buffer.
	_, err = io.CopyBuffer(struct{ io.Writer }{Writer: h}, struct{ io.Reader }{Reader: f}, make([]byte, 1<<20))
	return hex.EncodeToString(h.Sum(nil)), err
}
