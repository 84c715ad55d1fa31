package records

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"carillon/internal/bounded"
	"carillon/internal/hub"
	"carillon/job"
)

// dataFile is one file of a dataset.
type dataFile struct {
	name    string // the name for errors, relative to the dataset's directory
	content content

	// classes is set instead of the other fields if the dataset is a directory with one subdirectory per class.
	classes *classDirs
}

// wildcards are the characters that make a path a pattern.
const wildcards = "*?["

var (
	errDoubleStar = errors.New("** is not supported: expected one * for each directory level")
	errNoMatch    = errors.New("no file matches this pattern")
)

func explainPattern(err error) error {
	return fmt.Errorf("%w: expected a ] after each [, or \\[ for a plain [", err)
}

// schemeHints tell the user what to write instead of a URL, by the URL's scheme.
var schemeHints = map[string]string{
	"hf":    "for a dataset of the Hugging Face Hub give its name, USER/NAME",
	"http":  "download the file and give its path",
	"https": "download the file and give its path",
	"file":  "give only the path",
}

// findFiles returns the files of a dataset. d.Path may be a file, a directory, a glob pattern, any of these in an S3
// bucket, or a dataset on the Hugging Face Hub. The name of an existing file is never treated as a pattern.
func findFiles(ctx context.Context, client hub.Client, d job.Dataset, progress Progress) ([]dataFile, error) {
	isS3 := job.IsInS3(d.Path)
	info, statErr := os.Stat(d.Path)
	exists := statErr == nil

	if name, ok := client.NameInURL(d.Path); ok && !exists && !IsFileName(d.Path) {
		return nil, fmt.Errorf("this is a URL; give the dataset's name, %s", name)
	}
	if scheme, _, found := strings.Cut(d.Path, "://"); found && !isS3 {
		hint := cmp.Or(schemeHints[scheme], "expected a file, a directory or a pattern such as data/*.jsonl")
		return nil, fmt.Errorf("%s:// is not supported: %s", scheme, hint)
	}

	isPath := exists || isS3 || strings.ContainsAny(d.Path, wildcards)
	switch {
	case isPath && d.Name != "":
		return nil, fmt.Errorf("name: %s; only Hub datasets have configurations: leave it out", d.Name)
	case isS3:
		return s3Files(ctx, d, progress)
	case exists && info.IsDir():
		return dirFiles(d)
	case isPath && checkNoSplit(d) != nil:
		return nil, checkNoSplit(d)
	case exists:
		return []dataFile{localFile(filepath.Dir(d.Path), d.Path)}, nil
	case isPath:
		return matchingFiles(d.Path)
	}

	// No local file was found.
	if errors.Is(statErr, fs.ErrNotExist) {
		if looksLikeHubName(d.Path) {
			return hubFiles(ctx, client, d)
		}
		if !strings.ContainsAny(d.Path, "./") {
			return nil, fmt.Errorf("%w; a dataset on the Hugging Face Hub needs its owner, as in stanfordnlp/imdb", withoutPath(statErr))
		}
	}
	return nil, withoutPath(statErr)
}

// checkNoSplit returns an error if the dataset asks for a split of files that have none.
func checkNoSplit(d job.Dataset) error {
	if d.SplitName() != "train" {
		return fmt.Errorf("split: %s; only Hub datasets and a saved DatasetDict have splits other than train: "+
			"name the split's files in path", d.Split)
	}
	return nil
}

// withoutPath removes the path from an error's text, because the caller prefixes the error with the same path.
func withoutPath(err error) error {
	if p, ok := errors.AsType[*fs.PathError](err); ok {
		return pathlessError{cause: p}
	}
	return err
}

// pathlessError prints a *fs.PathError without its path, but keeps it in the chain.
type pathlessError struct{ cause *fs.PathError }

func (e pathlessError) Error() string { return e.cause.Err.Error() }
func (e pathlessError) Unwrap() error { return e.cause }

// localFile returns a file, named by its path relative to root.
func localFile(root, path string) dataFile {
	name, err := filepath.Rel(root, path)
	if err != nil {
		name = path
	}

	return dataFile{name: filepath.ToSlash(name), content: localContent(path)}
}

// looksLikeHubName reports whether a path has the form of a dataset name on the Hugging Face Hub: USER/NAME.
func looksLikeHubName(path string) bool {
	startsLikePath := strings.HasPrefix(path, "/") || strings.HasPrefix(path, ".")
	return strings.Count(path, "/") == 1 && !IsFileName(path) && !startsLikePath
}

// matchingFiles returns the files that match a pattern, sorted. As in a shell, * does not
// match hidden files.
func matchingFiles(pattern string) ([]dataFile, error) {
	if strings.Contains(pattern, "**") {
		return nil, errDoubleStar
	}

	paths, err := filepath.Glob(pattern)
	if err != nil {
		return nil, explainPattern(err)
	}
	if !strings.HasPrefix(filepath.Base(pattern), ".") {
		paths = slices.DeleteFunc(paths, func(p string) bool { return strings.HasPrefix(filepath.Base(p), ".") })
	}
	if paths = withoutDescriptions(paths); len(paths) == 0 {
		return nil, errNoMatch
	}
	slices.Sort(paths)

	root := filepath.Dir(pattern[:strings.IndexAny(pattern, wildcards)+1])
	files := make([]dataFile, len(paths))
	for i, p := range paths {
		info, err := os.Stat(p)
		if err != nil {
			return nil, err
		}
		if info.IsDir() {
			return nil, fmt.Errorf("the pattern matches %s, which is a directory: expected one that matches only files", p)
		}
		files[i] = localFile(root, p)
	}

	return files, nil
}

// dirFiles returns a directory's data files.
func dirFiles(d job.Dataset) ([]dataFile, error) {
	entries, err := os.ReadDir(d.Path)
	if err != nil {
		return nil, err
	}

	var names []string
	for _, e := range entries {
		if !e.IsDir() {
			names = append(names, e.Name())
		}
	}

	if !isSaved(names) {
		classes, err := openClassDirs(d, entries)
		if err != nil {
			return nil, err
		}
		if classes != nil {
			return []dataFile{{classes: classes}}, checkNoSplit(d)
		}
	}

	pathOf := func(name string) string { return filepath.Join(d.Path, name) }
	read := func(name string) ([]byte, error) { return bounded.ReadFile(pathOf(name), bounded.Config) }
	if names, err = filesOfDirectory(names, read, d, pathOf); err != nil {
		return nil, err
	}

	files := make([]dataFile, len(names))
	for i, name := range names {
		files[i] = localFile(d.Path, pathOf(name))
	}
	return files, nil
}

// filesOfDirectory returns the data files of a directory on a disk or in a bucket, in the order of their records. names are all its
// files, sorted.
func filesOfDirectory(names []string, read readFunc, d job.Dataset, pathOf func(pattern string) string) ([]string, error) {
	if isSaved(names) {
		return savedFiles(names, read, d)
	}

	if err := cmp.Or(checkNoSplit(d), checkNoCache(names)); err != nil {
		return nil, err
	}
	return dataFilesAmong(withoutDescriptions(names), d.DsType, pathOf)
}

// dataFilesAmong returns the data files among the files of a directory. If their formats differ, or some are for training and some
// for evaluation, the recipe must say which ones to read. pathOf turns a pattern into the path that the error suggests.
func dataFilesAmong(all []string, dsType string, pathOf func(pattern string) string) (names []string, _ error) {
	var formats []string
	for _, name := range all {
		if strings.HasPrefix(name, ".") || !slices.Contains(extensions(dsType), Extension(name)) {
			continue
		}
		names = append(names, name)

		format, _ := formatOf(name, "")
		if !slices.Contains(formats, format.name) {
			formats = append(formats, format.name)
		}
	}

	train, other := trainAndOther(names)
	switch {
	case len(names) == 0:
		return nil, fmt.Errorf("a directory without data files: expected files that end in %s, also .gz or .zst, "+
			"or a directory of text files for each class", strings.Join(extensions(dsType), ", "))
	case len(formats) > 1 && dsType == "":
		return nil, fmt.Errorf("a directory with files of several formats, %s: set ds_type, or give a pattern such as %s",
			strings.Join(formats, ", "), pathOf("*"+filepath.Ext(names[0])))
	case train != "" && other != "":
		// For a sharded split, such as train-00000-of-00002, suggest a pattern that matches all its files.
		pattern := train
		if stem, _, isShard := strings.Cut(train, "-0"); isShard {
			pattern = stem + "-*"
		}
		return nil, splitsError("files", train, other, pathOf(pattern))
	}
	return names, nil
}

// splitsError returns the error for a directory that has both training and evaluation data. It suggests path, which
// selects only the training data.
func splitsError(what, train, other, path string) error {
	err := fmt.Errorf("a directory with %s for training and for evaluation, such as %s and %s: list them in datasets and in test_datasets",
		what, train, other)
	return job.FixableInDataset(err, "path", path)
}

// trainAndOther returns the first name that denotes a training split, and the first that denotes a validation or
// test split. Either may be "".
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
