package records

import (
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"carillon/job"
)

// These files describe a directory that save_to_disk of Hugging Face's datasets has written. They are not records.
const (
	savedState  = "state.json"        // lists the files of a Dataset
	savedInfo   = "dataset_info.json" // is beside it
	savedSplits = "dataset_dict.json" // lists the splits of a DatasetDict, each of which is a Dataset in a subdirectory
)

// readFunc returns the content of a small file, by its name relative to a directory.
type readFunc func(name string) ([]byte, error)

// isSaved reports whether a directory with files of these names is from save_to_disk.
func isSaved(names []string) bool {
	return slices.Contains(names, savedSplits) || (slices.Contains(names, savedState) && slices.Contains(names, savedInfo))
}

// savedFiles returns the files of d's split, in their order. names are the files of a directory for which isSaved is true. The
// directory may have other Arrow files, such as the caches of map.
func savedFiles(names []string, read readFunc, d job.Dataset) (files []string, err error) {
	if d.DsType != "" && d.DsType != "arrow" {
		return nil, fmt.Errorf("ds_type: %s; a directory from save_to_disk has Arrow files: leave it out", d.DsType)
	}

	dir := "."
	if slices.Contains(names, savedSplits) {
		dir, err = savedSplit(read, d.SplitName())
	} else {
		err = checkNoSplit(d)
	}
	if err != nil {
		return nil, err
	}

	var state struct {
		Files []struct{ Filename string } `json:"_data_files"`
	}
	stateName := path.Join(dir, savedState)
	if err := readSaved(read, stateName, &state); err != nil {
		return nil, err
	}
	if len(state.Files) == 0 {
		return nil, fmt.Errorf("%s lists no files: the saved dataset is empty", stateName)
	}

	for _, file := range state.Files {
		if !filepath.IsLocal(file.Filename) || Extension(file.Filename) != ".arrow" {
			return nil, fmt.Errorf("%s lists %q: expected an Arrow file in its directory", stateName, file.Filename)
		}
		files = append(files, path.Join(dir, file.Filename))
	}
	return files, nil
}

// savedSplit returns the subdirectory with a split of a DatasetDict.
func savedSplit(read readFunc, split string) (dir string, _ error) {
	var dict struct{ Splits []string }
	if err := readSaved(read, savedSplits, &dict); err != nil {
		return "", err
	}

	switch {
	case len(dict.Splits) == 0:
		return "", fmt.Errorf("%s lists no splits: the saved dataset is empty", savedSplits)
	case !slices.Contains(dict.Splits, split):
		err := fmt.Errorf("the dataset has no split %s: set split to one of %s", split, strings.Join(dict.Splits, ", "))
		return "", job.FixableInDataset(err, "split", dict.Splits...)
	case !filepath.IsLocal(split):
		return "", fmt.Errorf("%s lists %q: expected the name of a subdirectory", savedSplits, split)
	}
	return split, nil
}

func readSaved(read readFunc, name string, v any) error {
	data, err := read(name)
	if err != nil {
		return fmt.Errorf("%s: %w", name, withoutPath(err))
	}
	if err := json.Unmarshal(data, v); err != nil {
		return fmt.Errorf("%s: not as save_to_disk writes it: %w", name, err)
	}
	return nil
}

// withoutDescriptions removes the files that describe a saved dataset from a list of paths. A state.json is such a file only beside
// a dataset_info.json.
func withoutDescriptions(paths []string) []string {
	described := map[string]bool{}
	for _, p := range paths {
		if dir, name := filepath.Split(p); name == savedInfo {
			described[dir] = true
		}
	}

	return slices.DeleteFunc(slices.Clone(paths), func(p string) bool {
		dir, name := filepath.Split(p)
		return name == savedInfo || name == savedSplits || (name == savedState && described[dir])
	})
}

// checkNoCache returns an error for a directory with Arrow files and a description, but no list of the files. It is a cache, which
// mixes all splits with the results of map, or save_to_disk has not finished it.
func checkNoCache(names []string) error {
	isArrow := func(name string) bool { return Extension(name) == ".arrow" }
	if slices.Contains(names, savedInfo) && slices.ContainsFunc(names, isArrow) {
		return errors.New("a directory with " + savedInfo + " and Arrow files, but no " + savedState +
			", such as a cache of the library datasets: write it with save_to_disk, or name the files in path")
	}
	return nil
}
