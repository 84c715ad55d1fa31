package records

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"carillon/internal/hub"
	"carillon/job"
)

// dataFile is one file of a dataset.
type dataFile struct {
	name string // relative to the path's folder, for errors
	open func() (io.ReadCloser, error)

	classes rowReader // instead of these: the files of all class folders
}

// schemeHints say what to write instead of an address.
var schemeHints = map[string]string{
	"s3":    "copy the files here and give their path",
	"hf":    "for a dataset of the Hugging Face Hub give its name, USER/NAME",
	"http":  "download the file and give its path",
	"https": "download the file and give its path",
	"file":  "give only the path",
}

// findFiles returns the file, the files of the folder, or the files that match the
// pattern. An existing file is never taken for a pattern.
func findFiles(ctx context.Context, client hub.Client, d job.Dataset) ([]dataFile, error) {
	info, err := os.Stat(d.Path)
	if name, ok := client.NameInURL(d.Path); ok && err != nil && !IsFileName(d.Path) {
		return nil, fmt.Errorf("this is a URL; give the dataset's name, %s", name)
	}
	if scheme, _, found := strings.Cut(d.Path, "://"); found {
		return nil, fmt.Errorf("%s:// is not supported: %s",
			scheme, cmp.Or(schemeHints[scheme], "expected a file, a folder or a pattern such as data/*.jsonl"))
	}

	isLocal := err == nil || strings.ContainsAny(d.Path, "*?[")
	switch {
	case isLocal && d.SplitName() != "train":
		return nil, fmt.Errorf("split: %s; only Hub datasets have splits other than train: name the split's files in path", d.Split)
	case isLocal && d.Name != "":
		return nil, fmt.Errorf("name: %s; only Hub datasets have configurations: leave it out", d.Name)
	case err == nil && info.IsDir():
		return folderFiles(d)
	case err == nil:
		return []dataFile{localFile(filepath.Dir(d.Path), d.Path)}, nil
	case isLocal:
		return matchingFiles(d.Path)
	case errors.Is(err, fs.ErrNotExist) && looksLikeHubName(d.Path):
		return hubFiles(ctx, client, d)
	}
	return nil, withoutPath(err)
}

// withoutPath removes the path from an error. The caller adds it.
func withoutPath(err error) error {
	if p, ok := errors.AsType[*fs.PathError](err); ok {
		return p.Err
	}
	return err
}

// localFile returns a file, named by its path relative to root.
func localFile(root, path string) dataFile {
	name, err := filepath.Rel(root, path)
	if err != nil {
		name = path
	}
	return dataFile{name: filepath.ToSlash(name), open: func() (io.ReadCloser, error) { return os.Open(path) }}
}

// looksLikeHubName reports whether a missing path looks like a dataset of the Hugging
// Face hub: user/name.
func looksLikeHubName(path string) bool {
	return strings.Count(path, "/") == 1 && !IsFileName(path) && !strings.HasPrefix(path, "/") && !strings.HasPrefix(path, ".")
}

// matchingFiles returns the files that match a pattern, sorted. As in a shell, * does not
// match hidden files.
func matchingFiles(pattern string) ([]dataFile, error) {
	if strings.Contains(pattern, "**") {
		return nil, errors.New("** is not supported: expected one * for each folder level")
	}
	paths, err := filepath.Glob(pattern)
	if err != nil {
		return nil, fmt.Errorf("%w: expected a ] after each [, or \\[ for a plain [", err)
	}
	if !strings.HasPrefix(filepath.Base(pattern), ".") {
		paths = slices.DeleteFunc(paths, func(p string) bool { return strings.HasPrefix(filepath.Base(p), ".") })
	}
	if len(paths) == 0 {
		return nil, errors.New("no file matches this pattern")
	}
	slices.Sort(paths)
	root := filepath.Dir(pattern[:strings.IndexAny(pattern, "*?[")+1])
	files := make([]dataFile, len(paths))
	for i, p := range paths {
		if info, err := os.Stat(p); err != nil || info.IsDir() {
			return nil, cmp.Or(err, fmt.Errorf("the pattern matches %s, which is a folder: expected one that matches only files", p))
		}
		files[i] = localFile(root, p)
	}
	return files, nil
}

// folderFiles returns a folder's data files, sorted. If their formats differ, or some are
// for training and some for evaluation, the recipe must say which ones to read.
func folderFiles(d job.Dataset) ([]dataFile, error) {
	entries, err := os.ReadDir(d.Path) // sorted
	if err != nil {
		return nil, err
	}
	if classes, err := openClassFolders(d, entries); classes != nil || err != nil {
		return []dataFile{{classes: classes}}, err
	}
	var names []string
	var formats []string
	for _, e := range entries {
		format, _ := formatOf(e.Name(), "")
		if e.IsDir() || strings.HasPrefix(e.Name(), ".") || !slices.Contains(extensions(d.DsType), Extension(e.Name())) {
			continue
		}
		names = append(names, e.Name())
		if !slices.Contains(formats, format.name) {
			formats = append(formats, format.name)
		}
	}
	train, other := trainAndOther(names)
	switch {
	case len(names) == 0:
		return nil, fmt.Errorf("a folder without data files: expected files that end in %s, also .gz or .zst, "+
			"or a folder of text files for each class", strings.Join(extensions(d.DsType), ", "))
	case len(formats) > 1 && d.DsType == "":
		return nil, fmt.Errorf("a folder with files of several formats, %s: set ds_type, or give a pattern such as %s",
			strings.Join(formats, ", "), filepath.Join(d.Path, "*"+filepath.Ext(names[0])))
	case train != "" && other != "":
		pattern := train
		if stem, _, isShard := strings.Cut(train, "-0"); isShard { // train-00000-of-00002
			pattern = stem + "-*"
		}
		return nil, splitsError("files", train, other, filepath.Join(d.Path, pattern))
	}
	files := make([]dataFile, len(names))
	for i, name := range names {
		files[i] = localFile(d.Path, filepath.Join(d.Path, name))
	}
	return files, nil
}

// splitsError is the error for a folder that has both training and evaluation data. path selects the former.
func splitsError(what, train, other, path string) error {
	err := fmt.Errorf("a folder with %s for training and for evaluation, such as %s and %s: list them in datasets and in test_datasets",
		what, train, other)
	return job.FixableInDataset(err, "path", path)
}

// trainAndOther returns a file whose name says that it is for training, and one for
// evaluation.
func trainAndOther(names []string) (train, other string) {
	for _, name := range names {
		word, _, _ := strings.Cut(strings.ToLower(name), ".")
		word, _, _ = strings.Cut(word, "-") // train-00000-of-00002
		word, _, _ = strings.Cut(word, "_")
		switch word {
		case "train", "training":
			train = cmp.Or(train, name)
		case "test", "dev", "val", "valid", "validation", "eval":
			other = cmp.Or(other, name)
		}
	}
	return train, other
}
