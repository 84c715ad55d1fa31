package records

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"carillon/internal/bounded"
	"carillon/internal/hub"
	"carillon/job"
)

// parquetBranch is the branch in which the Hugging Face Hub stores its conversion of a dataset's main branch to Parquet. It is
// used for datasets with a loading script, and for files in a format that cannot be read.
const parquetBranch = "refs/convert/parquet"

// convertedFile matches the path of a file in parquetBranch, such as en/train/0000.parquet, and captures the configuration and the
// split. The Hub marks a split of which it has converted only the beginning, and spreads a large one over several directories.
var convertedFile = regexp.MustCompile(`^([^/]+)/(partial-)?([^/-]+)(?:-part\d+)?/[^/]+$`)

// hubSelection is the files of one split of one configuration.
type hubSelection struct {
	snapshot *hub.Snapshot
	config   string
	names    []string
	partial  bool // the Hub has converted only the beginning of the split
}

// hubFiles downloads a dataset from the Hugging Face Hub, and returns the files of the configuration d.Name and of
// the recipe's split.
func hubFiles(ctx context.Context, client hub.Client, d job.Dataset) ([]dataFile, error) {
	repo, ok := hub.ParseName(hub.Dataset, d.Path)
	if !ok {
		return nil, fmt.Errorf("no such file, and not a dataset name such as USER/NAME")
	}
	if hub.IsPath(d.Path) {
		return nil, fmt.Errorf("%w in the directory %s; for the Hub's dataset of that name, write %s@main",
			fs.ErrNotExist, path.Dir(d.Path), repo.ID)
	}

	s, err := selectOnHub(ctx, client, repo, d)
	if err != nil {
		return nil, err
	}

	fmt.Fprintf(client.Progress, "%s: configuration %s, split %s, %s\n", repo.ID, s.config, d.SplitName(), plural(len(s.names), "file"))
	if s.partial {
		fmt.Fprintf(client.Progress, "%s: the Hub has converted only the first part of this dataset, which is used\n", repo.ID)
	}

	files := make([]dataFile, len(s.names))
	wanted := map[string]bool{}
	for i, name := range s.names {
		files[i] = localFile(s.snapshot.Dir, filepath.Join(s.snapshot.Dir, filepath.FromSlash(name)))
		wanted[name] = true
	}

	if err := s.snapshot.Fetch(ctx, func(name string) bool { return wanted[name] }); err != nil {
		return nil, err
	}
	return files, nil
}

// selectOnHub selects a repository's own files if they can be read, and otherwise their conversion.
func selectOnHub(ctx context.Context, client hub.Client, repo hub.Repo, d job.Dataset) (hubSelection, error) {
	snapshot, err := client.Resolve(ctx, repo)
	if err != nil {
		return hubSelection{}, err
	}

	if script := path.Base(repo.ID) + ".py"; slices.Contains(snapshot.Names(), script) {
		return selectConverted(ctx, client, repo, d, "the dataset is made by the script "+script)
	}

	configs, err := fetchConfigs(ctx, snapshot)
	if err != nil {
		return hubSelection{}, err
	}
	config, names, err := selectSplit(snapshot.Names(), configs, d)
	if err != nil {
		return hubSelection{}, err
	}

	if i := slices.IndexFunc(names, func(name string) bool { return !isReadable(name, d.DsType) }); i >= 0 {
		d.Name = config
		return selectConverted(ctx, client, repo, d, "the format of "+names[i]+" is not supported")
	}
	return hubSelection{snapshot: snapshot, config: config, names: names}, nil
}

// fetchConfigs downloads a dataset's metadata, and returns its configurations.
func fetchConfigs(ctx context.Context, snapshot *hub.Snapshot) ([]hubConfig, error) {
	texts := map[string][]byte{}
	for _, file := range []string{hub.CardFile, metadataFile} {
		if !slices.Contains(snapshot.Names(), file) {
			continue
		}

		err := snapshot.Fetch(ctx, func(name string) bool { return name == file })
		if err != nil {
			return nil, err
		}
		if texts[file], err = bounded.ReadFile(filepath.Join(snapshot.Dir, file), bounded.Config); err != nil {
			return nil, err
		}
	}
	return parseConfigs(texts[hub.CardFile], texts[metadataFile])
}

// selectConverted selects files in parquetBranch. why says why the repository's own files are of no use.
func selectConverted(ctx context.Context, client hub.Client, repo hub.Repo, d job.Dataset, why string) (hubSelection, error) {
	if repo.Revision != "main" {
		return hubSelection{}, fmt.Errorf("%s, and the Hub converts only the main branch to Parquet: leave out @%s", why, repo.Revision)
	}

	repo.Revision = parquetBranch
	snapshot, err := client.Resolve(ctx, repo)
	if errors.Is(err, hub.ErrNoRevision) {
		return hubSelection{}, fmt.Errorf("%s, and the Hub has not converted it to Parquet: download its data, and give that path", why)
	}
	if err != nil {
		return hubSelection{}, err
	}

	s, err := selectConvertedSplit(snapshot.Names(), d)
	s.snapshot = snapshot
	return s, err
}

// selectConvertedSplit selects among the files of parquetBranch, by whole components of their paths.
func selectConvertedSplit(files []string, d job.Dataset) (s hubSelection, err error) {
	var matches [][]string
	var configs []hubConfig
	for _, file := range slices.Sorted(slices.Values(files)) {
		m := convertedFile.FindStringSubmatch(file)
		if m == nil || !IsFileName(file) {
			continue
		}

		matches = append(matches, m)
		if len(configs) == 0 || configs[len(configs)-1].Name != m[1] {
			configs = append(configs, hubConfig{Name: m[1]})
		}
	}
	if configs == nil {
		return s, errors.New("the Hub's conversion of the dataset to Parquet has no files")
	}

	config, err := chooseConfig(configs, d.Name)
	if err != nil {
		return s, err
	}
	s.config = config.Name

	var splits []string
	for _, m := range matches {
		if m[1] != config.Name {
			continue
		}

		splits = append(splits, m[3])
		if m[3] == d.SplitName() {
			s.names = append(s.names, m[0])
			s.partial = s.partial || m[2] != ""
		}
	}

	if s.names == nil {
		return s, noSplitError(config.Name, d, splits)
	}
	return s, nil
}

// noSplitError returns the error for a configuration that has only other splits than the dataset's.
func noSplitError(config string, d job.Dataset, splits []string) error {
	splits = slices.Compact(slices.Sorted(slices.Values(splits)))
	return fmt.Errorf("the dataset has no files for split %s of configuration %s: set split to one of %s",
		d.SplitName(), config, strings.Join(splits, ", "))
}
