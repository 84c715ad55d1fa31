package xlaplugin

import (
	"archive/zip"
	"encoding/json"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"

	"carillon/internal/diskspace"
	"carillon/internal/durable"
)

// unpack copies the wheel's files that match b.keep into dir and returns their sizes.
func (b Bundle) unpack(wheelFile, dir string) (map[string]int64, error) {
	archive, err := zip.OpenReader(wheelFile)
	if err != nil {
		return nil, err
	}
	defer archive.Close()

	kept := slices.DeleteFunc(slices.Clone(archive.File), func(f *zip.File) bool { return !b.keeps(f.Name) })
	if err := diskspace.Check(dir, sizesOf(kept)...); err != nil {
		return nil, err
	}

	files := map[string]int64{}
	for _, f := range kept {
		if err := unpackFile(f, filepath.Join(dir, f.Name)); err != nil {
			return nil, err
		}
		files[f.Name] = int64(f.UncompressedSize64)
	}
	return files, nil
}

// sizesOf returns the sizes of files when they are unpacked.
func sizesOf(files []*zip.File) (sizes []int64) {
	for _, f := range files {
		sizes = append(sizes, f.FileInfo().Size())
	}
	return sizes
}

// keeps reports whether to unpack a wheel's file. A name that leads out of the directory is never kept.
func (b Bundle) keeps(name string) bool {
	if !filepath.IsLocal(name) {
		return false
	}

	for _, pattern := range b.keep {
		if matches, err := path.Match(pattern, name); err == nil && matches {
			return true
		}
	}
	return false
}

func unpackFile(f *zip.File, to string) error {
	if err := os.MkdirAll(filepath.Dir(to), 0o755); err != nil {
		return err
	}

	in, err := f.Open()
	if err != nil {
		return err
	}
	defer in.Close()

	if err := writeFile(to, in); err != nil {
		return err
	}

	executeBits := f.Mode().Perm() & 0o111
	return os.Chmod(to, 0o644|executeBits)
}

// stampOf returns the path of a wheel's stamp: a JSON file with the sizes of the wheel's
// files by name, written once all of them are unpacked.
func stampOf(dir string, w wheel) string { return filepath.Join(dir, w.name+".json") }

func readStamp(dir string, w wheel) (files map[string]int64, err error) {
	b, err := os.ReadFile(stampOf(dir, w))
	if err != nil {
		return nil, err
	}
	err = json.Unmarshal(b, &files)
	return files, err
}

func writeStamp(dir string, w wheel, files map[string]int64) error {
	b, err := json.Marshal(files)
	if err != nil {
		return err
	}
	return durable.WriteFile(stampOf(dir, w), b, 0o644)
}

// writeFile copies r into a file and syncs it. The installation ends with a rename, which could otherwise reach the
// disk before the contents do, so that a crash would leave an incomplete file in its final place.
func writeFile(path string, r io.Reader) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	defer f.Close()

	if _, err := io.Copy(f, r); err != nil {
		return err
	}
	if err := f.Sync(); err != nil {
		return err
	}
	return f.Close()
}
