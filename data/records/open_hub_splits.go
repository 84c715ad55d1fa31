package records

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"carillon/job"
)

// selectSplit returns the configuration that a dataset names, and the files of its split among those of a repository. They are the
// files that Python's datasets selects, in its order (https://huggingface.co/docs/datasets/repository_structure).
func selectSplit(files []string, configs []hubConfig, d job.Dataset) (configName string, names []string, err error) {
	files = slices.Sorted(slices.Values(files))

	hasConfigs := len(configs) > 0
	if !hasConfigs {
		configs = []hubConfig{{Name: defaultConfig}}
	}
	config, err := chooseConfig(configs, d.Name)
	if err != nil {
		return "", nil, err
	}

	splits, err := config.listedSplits()
	if err == nil && splits == nil {
		splits, err = splitsByName(files, config.Dir)
	}
	if err != nil {
		return "", nil, err
	}

	patterns, ok := splits[d.SplitName()]
	if !ok {
		return "", nil, noSplitError(config.Name, d, slices.Collect(maps.Keys(splits)))
	}

	for _, pattern := range patterns {
		matches, err := globHub(files, config.Dir, pattern)
		if err != nil {
			return "", nil, err
		}
		if matches == nil && !strings.ContainsAny(pattern, wildcards) {
			return "", nil, fmt.Errorf("the dataset's card lists the file %s, which the dataset lacks", path.Join(config.Dir, pattern))
		}
		names = append(names, matches...)
	}

	names = dataAmong(names, d.DsType)
	if !hasConfigs {
		names = ofCommonestFormat(names)
	}
	if len(names) == 0 {
		return "", nil, fmt.Errorf("the dataset has no data files for split %s of configuration %s: expected files that end in %s",
			d.SplitName(), config.Name, strings.Join(extensions(d.DsType), ", "))
	}
	return config.Name, names, nil
}

// shardSuffix is the pattern of what follows the split in the names that push_to_hub gives, such as data/train-00000-of-00002.parquet.
const shardSuffix = "-[0-9][0-9][0-9][0-9][0-9]-of-[0-9][0-9][0-9][0-9][0-9]*.*"

var (
	shardName = regexp.MustCompile(`^(.*)-\d{5}-of-\d{5}`)
	splitName = regexp.MustCompile(`^[\pL\pN_]+(\.[\pL\pN_]+)*$`)
)

// splitKeywords are the words by which the name of a directory or a file belongs to a split.
var splitKeywords = map[string][]string{
	"train":      {"train", "training"},
	"validation": {"validation", "valid", "dev", "val"},
	"test":       {"test", "testing", "eval", "evaluation"},
}

// keywordForms are the patterns in which a keyword counts: in the names of directories, or else in those of files. A + stands for
// a character that separates words.
var keywordForms = [][]string{
	{"**/WORD/**", "**/WORD+*/**", "**/*+WORD/**", "**/*+WORD+*/**"},
	{"**/WORD+*", "**/*+WORD+*"},
}

// splitsByName returns the patterns of each split, relative to dir, for a configuration that lists none. The first rule that
// any file fits applies to all: the names of shards, each of the keywordForms, or that everything is for training.
func splitsByName(files []string, dir string) (map[string][]string, error) {
	splits := map[string][]string{}

	shards, err := globHub(files, dir, "data/*"+shardSuffix)
	if err != nil {
		return nil, err
	}
	for _, shard := range shards {
		split := shardName.FindStringSubmatch(path.Base(shard))[1]
		if !splitName.MatchString(split) {
			return nil, fmt.Errorf("%s is named like a shard, but %q cannot be the name of a split", shard, split)
		}
		splits[split] = []string{"data/" + split + shardSuffix}
	}
	if len(splits) > 0 {
		return splits, nil
	}

	hasFiles := func(pattern string) bool {
		matches, _ := globHub(files, dir, pattern) // The patterns are valid, and dir has passed above.
		return matches != nil
	}
	for _, forms := range keywordForms {
		for split, keywords := range splitKeywords {
			var patterns []string
			for _, keyword := range keywords {
				for _, form := range forms {
					patterns = append(patterns, strings.NewReplacer("WORD", keyword, "+", "[-._ 0-9]").Replace(form))
				}
			}

			if slices.ContainsFunc(patterns, hasFiles) {
				splits[split] = patterns
			}
		}
		if len(splits) > 0 {
			return splits, nil
		}
	}

	return map[string][]string{"train": {"**"}}, nil
}

// metadataNames are files that describe a dataset. A pattern matches them only by their whole name.
var metadataNames = []string{"README.md", "config.json", "dataset_info.json", "dataset_infos.json", "dataset_dict.json", "dummy_data.zip"}

// globHub returns the files that match a pattern in dir. A wildcard matches neither a hidden name, nor a directory such as __pycache__.
func globHub(files []string, dir, pattern string) (matches []string, err error) {
	pattern = path.Join(dir, pattern)
	expression, err := compileGlob(pattern)
	if err != nil {
		return nil, fmt.Errorf("the dataset's card has the invalid pattern %s: %w", pattern, err)
	}

	hidden := func(name string) int { return strings.Count("/"+name, "/.") }
	special := func(name string) int { return strings.Count("/"+path.Dir(name), "/__") }

	for _, file := range files {
		isMetadata := slices.Contains(metadataNames, path.Base(file)) && path.Base(file) != path.Base(pattern)
		if !isMetadata && hidden(file) == hidden(pattern) && special(file) == special(pattern) && expression.MatchString(file) {
			matches = append(matches, file)
		}
	}
	return matches, nil
}

// globToken matches one element of a pattern: a run of stars with its slash, a class such as [!a-z], or a character.
var globToken = regexp.MustCompile(`(?s)\*\*/?|\[!?\]?[^\]/]*\]|.`)

// compileGlob translates a pattern in Python's syntax, where ** matches any number of directories, and \ is an ordinary character.
func compileGlob(pattern string) (*regexp.Regexp, error) {
	for component := range strings.SplitSeq(pattern, "/") {
		if component != "**" && strings.Contains(component, "**") {
			return nil, errors.New("** must stand alone between slashes")
		}
	}

	wildcard := map[string]string{"**/": "(?:.+/)?", "**": ".*", "*": "[^/]*", "?": "[^/]"}
	expression := globToken.ReplaceAllStringFunc(pattern, func(token string) string {
		if len(token) < len("[a]") || token[0] != '[' {
			return cmp.Or(wildcard[token], regexp.QuoteMeta(token))
		}

		members, isNegated := strings.CutPrefix(token[1:len(token)-1], "!")
		if isNegated {
			return "[^" + regexp.QuoteMeta(members) + "/]"
		}
		return "[" + regexp.QuoteMeta(members) + "]"
	})
	return regexp.Compile("(?s)^" + expression + "$")
}
