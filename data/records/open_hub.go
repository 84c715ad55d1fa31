package records

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"carillon/internal/bounded"
	"carillon/internal/hub"
	"carillon/job"
)

// parquetBranch is the branch in which the Hugging Face Hub stores its conversion of a dataset to Parquet, as
// CONFIGURATION/SPLIT/0000.parquet. It is used for datasets with a loading script.
const parquetBranch = "refs/convert/parquet"

// hubFiles downloads a dataset from the Hugging Face Hub, and returns the files of the configuration d.Name and of
// the recipe's split.
func hubFiles(ctx context.Context, client hub.Client, d job.Dataset) ([]dataFile, error) {
	repo, ok := hub.ParseName(hub.Dataset, d.Path)
	if !ok {
		return nil, fmt.Errorf("no such file, and not a dataset name such as USER/NAME")
	}
	if hub.IsPath(d.Path) {
		return nil, fmt.Errorf("%w in the directory %s; for the Hub's dataset of that name, write %s@main",
			fs.ErrNotExist, path.Dir(d.Path), d.Path)
	}

	names, dir, err := selectFiles(ctx, client, repo, d)
	if err != nil {
		return nil, err
	}

	if len(names) == 0 {
		repo.Revision = parquetBranch
		names, dir, err = selectFiles(ctx, client, repo, d)
		if err != nil && !errors.Is(err, hub.ErrNoRevision) {
			return nil, err
		}
	}
	if len(names) == 0 {
		what := "split " + d.SplitName()
		if d.Name != "" {
			what += " of configuration " + d.Name
		}
		return nil, fmt.Errorf("the dataset has no files for %s: set split, or name (the configuration), to one that it has", what)
	}

	files := make([]dataFile, len(names))
	for i, name := range names {
		files[i] = localFile(dir, filepath.Join(dir, filepath.FromSlash(name)))
	}
	return files, nil
}

// selectFiles downloads the files of a split, and returns their names relative to the directory dir.
func selectFiles(ctx context.Context, client hub.Client, repo hub.Repo, d job.Dataset) (names []string, dir string, err error) {
	isData := func(name string) bool {
		base := path.Base(name)
		isMetadata := strings.HasPrefix(base, ".") || Extension(name) == ".md" || base == "dataset_infos.json"
		return slices.Contains(extensions(d.DsType), Extension(name)) && !isMetadata
	}

	snapshot, err := client.Resolve(ctx, repo)
	if err != nil {
		return nil, "", err
	}
	if err := snapshot.Fetch(ctx, func(name string) bool { return name == hub.CardFile }); err != nil {
		return nil, "", err
	}

	var card []byte
	if slices.Contains(snapshot.Names(), hub.CardFile) {
		if card, err = bounded.ReadFile(filepath.Join(snapshot.Dir, hub.CardFile), bounded.Config); err != nil {
			return nil, "", err
		}
	}

	all := slices.DeleteFunc(snapshot.Names(), func(name string) bool { return !isData(name) })
	names = splitOf(all, card, d)
	if len(names) == 0 {
		return nil, "", nil
	}

	if repo.Revision == parquetBranch && d.Name == "" {
		// The names are sorted, and have the form CONFIGURATION/SPLIT/0000.parquet.
		var configs []string
		for _, name := range names {
			config, _, _ := strings.Cut(name, "/")
			configs = append(configs, config)
		}

		configs = slices.Compact(configs)
		if len(configs) > 1 {
			return nil, "", fmt.Errorf("the dataset has several configurations: set name to one of %s", strings.Join(configs, ", "))
		}
	}
	if repo.Revision == parquetBranch && strings.Contains(names[0], "/partial-") {
		fmt.Fprintf(client.Progress, "%s: the Hub has converted only the first part of this dataset, which is used\n", repo.ID)
	}

	err = snapshot.Fetch(ctx, func(name string) bool { return slices.Contains(names, name) })
	return names, snapshot.Dir, err
}

// splitOf returns the sorted files of a split. It uses the patterns in the dataset card. If the card has none, it
// looks for the split's name in the paths, as in data/train-00000.parquet.
func splitOf(files []string, card []byte, d job.Dataset) (names []string) {
	slices.Sort(files)
	split := d.SplitName()

	if patterns, listed := cardPatterns(card, d.Name, split); listed {
		for _, f := range files {
			if slices.ContainsFunc(patterns, func(p string) bool { return matchesPath(p, f) }) {
				names = append(names, f)
			}
		}
		return names
	}

	for _, f := range files {
		words := strings.FieldsFunc(strings.ToLower(f), func(r rune) bool { return strings.ContainsRune("/-_.", r) })
		inConfig := d.Name == "" || strings.HasPrefix(f, d.Name+"/") || slices.Contains(words, strings.ToLower(d.Name))
		if inConfig && slices.Contains(words, strings.ToLower(split)) {
			names = append(names, f)
		}
	}

	// If a dataset has no splits, all its files are training data.
	train, other := trainAndOther(baseNames(files))
	hasSplits := train != "" || other != ""
	if len(names) == 0 && split == "train" && d.Name == "" && !hasSplits {
		return files
	}
	return names
}

func baseNames(files []string) (names []string) {
	for _, f := range files {
		names = append(names, path.Base(f))
	}
	return names
}

// cardPatterns returns the file patterns of a split from the YAML front matter of a dataset card. name selects the
// configuration. If name is "", the default configuration is used, or else the first. listed is false if the card
// lists no files.
func cardPatterns(card []byte, name, split string) (patterns []string, listed bool) {
	type config struct {
		Name    string    `yaml:"config_name"`
		Default bool      `yaml:"default"`
		Files   yaml.Node `yaml:"data_files"`
	}
	var facts struct {
		Configs []config `yaml:"configs"`
	}

	frontMatter, _, _ := strings.Cut(strings.TrimPrefix(string(card), "---\n"), "\n---")
	if err := yaml.Unmarshal([]byte(frontMatter), &facts); err != nil {
		return nil, false // A card without valid YAML is treated like one that lists no files.
	}
	if len(facts.Configs) == 0 {
		return nil, false
	}

	at := slices.IndexFunc(facts.Configs, func(c config) bool {
		isDefault := c.Default || c.Name == "default"
		return c.Name == name || (name == "" && isDefault)
	})
	if at < 0 {
		if name != "" {
			return nil, true // The card lists files, but none for this configuration.
		}
		at = 0
	}

	// data_files is either a list of splits with their paths, or only the paths of the training data.
	files := facts.Configs[at].Files
	var splits []struct {
		Split string    `yaml:"split"`
		Path  yaml.Node `yaml:"path"`
	}
	err := files.Decode(&splits)
	hasSplits := err == nil && len(splits) > 0 && splits[0].Split != ""
	if !hasSplits {
		patterns = stringsOf(files)
		return patterns, split == "train" && len(patterns) > 0
	}

	for _, s := range splits {
		if s.Split == split {
			patterns = append(patterns, stringsOf(s.Path)...)
		}
	}
	return patterns, true
}

// stringsOf decodes a YAML string or list of strings. Other values are ignored.
func stringsOf(n yaml.Node) (all []string) {
	var one string
	if n.Decode(&one) == nil {
		return []string{one}
	}
	_ = n.Decode(&all)
	return all
}

// matchesPath reports whether a pattern from a dataset card matches a file. ** matches any number of directories.
func matchesPath(pattern, file string) bool {
	if before, after, ok := strings.Cut(pattern, "**"); ok {
		after = strings.TrimPrefix(after, "/")
		rest, found := strings.CutPrefix(file, before)
		match, _ := path.Match(cmp.Or(after, "*"), path.Base(rest))
		return found && match
	}

	match, _ := path.Match(pattern, file)
	return match
}
