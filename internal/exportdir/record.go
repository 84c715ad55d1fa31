package exportdir

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"

	"carillon/internal/bounded"
	"carillon/internal/durable"
	"carillon/internal/filesystem"
	"carillon/internal/hub"
	"carillon/internal/parallel"
)

// RecordVersion is the version of the format of verify.json.
const RecordVersion = 1

// record is a verify.json without probes (run/FORMAT.md#verifyjson-version-1). Package predict adds them.
type record struct {
	Version  int               `json:"version"`
	Files    map[string]string `json:"files"`
	NoProbes string            `json:"no_probes"`
}

// Record writes a verify.json with the hashes of the export in dir, and no probes.
func Record(dir string) error {
	files, err := HashExport(dir)
	if err != nil {
		return err
	}

	return writeRecord(dir, files)
}

func writeRecord(dir string, files map[string]string) error {
	r := record{Version: RecordVersion, Files: files, NoProbes: "the export has not run the model"}
	return durable.WriteJSON(filepath.Join(dir, hub.ReferenceFile), r, 0o644)
}

// HashExport is HashFiles for the files that Carillon has written. If dir has a record, it hashes only those that may have been amended
// since. What a user has added or edited in the meantime thus does not become part of the export.
func HashExport(dir string) (map[string]string, error) {
	r, err := readRecord(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return HashFiles(dir)
	}
	if err != nil {
		return nil, err
	}

	sums := map[string]string{}
	maps.Copy(sums, r.Files)
	for _, name := range amended {
		sum, err := filesystem.HashFile(filepath.Join(dir, name), sha256.New())
		if errors.Is(err, fs.ErrNotExist) || name == hub.ReferenceFile {
			continue
		}
		if err != nil {
			return nil, err
		}
		sums[name] = sum
	}
	return sums, nil
}

func readRecord(dir string) (r record, _ error) {
	text, err := bounded.ReadFile(filepath.Join(dir, hub.ReferenceFile), bounded.Config)
	if err != nil {
		return r, err
	}
	if err := json.Unmarshal(text, &r); err != nil {
		return r, fmt.Errorf("%s: %w", hub.ReferenceFile, err)
	}
	return r, nil
}

// HashFiles returns the SHA-256 of each file below dir, by its path. It skips verify.json itself, and hidden
// directories such as .git.
func HashFiles(dir string) (map[string]string, error) {
	var names []string
	err := fs.WalkDir(os.DirFS(dir), ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}

		switch {
		case name == "." || name == hub.ReferenceFile:
			return nil
		case e.IsDir() && e.Name()[0] == '.':
			return fs.SkipDir
		case e.IsDir():
			return nil
		}

		names = append(names, name)
		return nil
	})
	if err != nil {
		return nil, err
	}

	hashes := make([]string, len(names))
	err = parallel.Each(len(names), runtime.GOMAXPROCS(0), func(i int) (err error) {
		hashes[i], err = hashRegularFile(filepath.Join(dir, names[i]))
		return err
	})

	sums := map[string]string{}
	for i, name := range names {
		sums[name] = hashes[i]
	}
	return sums, err
}

// hashRegularFile reads only a regular file, because reading a pipe would never end.
func hashRegularFile(path string) (string, error) {
	info, err := os.Stat(path)
	isRegular := err == nil && info.Mode().IsRegular()
	if !isRegular {
		return "no regular file", nil
	}
	return filesystem.HashFile(path, sha256.New())
}

var (
	// amended are the files that Carillon writes into a finished export: a classifier's threshold, and then the probes. If it is
	// killed in between, their hashes are not the recorded ones.
	amended = []string{"carillon.json", string(Classifier), hub.ReferenceFile}

	// halfAmended matches the temporary files that such a kill may leave.
	halfAmended = regexp.MustCompile(`^\.(carillon|feature|verify)\.json\d+$`)
)

// checkRecorded returns an error unless an export of this kind has written each of the files in dir, as it is now.
func checkRecorded(dir string, kind Kind, files listing) error {
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(files)), halfAmended.MatchString)
	for _, name := range names {
		if !files[name].Mode().IsRegular() {
			return notExported(name)
		}
	}

	r, err := readRecord(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return checkOldExport(dir, kind, names)
	}
	if err != nil {
		return err
	}
	if r.Files[string(kind)] == "" {
		return notThisKind(r)
	}

	// Compare all names before any hash, which takes long.
	names = slices.DeleteFunc(names, func(name string) bool { return slices.Contains(amended, name) })
	for _, name := range names {
		if r.Files[name] == "" {
			return notExported(name)
		}
	}

	for _, name := range names {
		sum, err := filesystem.HashFile(filepath.Join(dir, name), sha256.New())
		if err != nil {
			return err
		}
		if sum != r.Files[name] {
			return fmt.Errorf("%s has changed since it was exported", name)
		}
	}
	return nil
}

// notThisKind returns the error for a record that lacks the file of the wanted kind.
func notThisKind(r record) error {
	for _, kind := range []Kind{Adapter, Classifier, Model} {
		if r.Files[string(kind)] != "" {
			return otherKindError{found: kind}
		}
	}
	return notExported(hub.ReferenceFile)
}

func notExported(name string) error { return fmt.Errorf("%s was not written by an export", name) }
