package hub

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"carillon/internal/durable"
	"carillon/internal/gguf"
)

const (
	// unpackedDir is the folder of the user's cache with a folder for each GGUF file.
	unpackedDir = "carillon/gguf"
	// sourceExt ends the name of the file beside such a folder, which has the path of the GGUF file.
	sourceExt = ".source"
	// unpackVersion rises when the same file is unpacked to other contents.
	unpackVersion = 2
)

// unpack returns the folder of a GGUF file, in the user's cache.
func (c Client) unpack(file string) (dir string, err error) {
	first, err := filepath.Abs(gguf.Parts(file)[0])
	if err == nil {
		dir, err = unpackedFolder(first)
	}
	if _, missing := os.Stat(dir); err != nil || missing == nil && sourceOf(dir) == first {
		return dir, err
	}
	if err := os.MkdirAll(filepath.Dir(dir), 0o755); err != nil {
		return "", err
	}
	fmt.Fprintf(c.Progress, "unpacking %s, once, into %s\n", file, dir)
	note, err := gguf.Unpack(file, dir)
	if err != nil {
		return "", err
	}
	if note != "" {
		fmt.Fprintln(c.Progress, file+":", note)
	}
	return dir, durable.WriteFile(dir+sourceExt, []byte(first), 0o644)
}

// unpackedFolder returns the folder for a GGUF file. It is another one after any part of the file has changed.
func unpackedFolder(file string) (string, error) {
	key := fmt.Appendf(nil, "%d %s", unpackVersion, file)
	for _, part := range gguf.Parts(file) {
		if info, err := os.Stat(part); err == nil { // gguf.Unpack says what is missing
			key = fmt.Appendf(key, " %d %d", info.Size(), info.ModTime().UnixNano())
		}
	}
	cache, err := os.UserCacheDir()
	return filepath.Join(cache, unpackedDir, fmt.Sprintf("%s-%.6x", strings.TrimSuffix(filepath.Base(file), ".gguf"), sha256.Sum256(key))), err
}

// sourceOf returns the absolute path of the GGUF file that was unpacked into a folder, or "" for any other folder.
func sourceOf(dir string) string {
	if !strings.HasSuffix(filepath.ToSlash(filepath.Dir(dir)), unpackedDir) {
		return ""
	}
	path, _ := os.ReadFile(dir + sourceExt)
	return string(path)
}
