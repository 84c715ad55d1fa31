package records

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"carillon/internal/hub"
	"carillon/job"
)

// metadataFile has the same keys as the YAML header of a dataset's card, and overrides them.
const metadataFile = ".huggingface.yaml"

// defaultConfig is the name of the default configuration, and of the only one if the card lists none.
const defaultConfig = "default"

// hubConfig is an entry of configs in a dataset's card (https://huggingface.co/docs/hub/datasets-manual-configuration).
type hubConfig struct {
	Name    string    `yaml:"config_name"`
	Default bool      `yaml:"default"`
	Dir     string    `yaml:"data_dir"`
	Files   yaml.Node `yaml:"data_files"`
}

// cardHeader matches the YAML header of a card, and captures its content.
var cardHeader = regexp.MustCompile(`(?s)^\s*---[\r\n]+(.*?)[\r\n]+---(?:\r?\n|$)`)

// parseConfigs returns the configurations in a dataset's card and its metadataFile, either of which may be empty. A header
// that cannot be read is an error, because it may select other files than their names do.
func parseConfigs(card, metadata []byte) ([]hubConfig, error) {
	var facts struct {
		Configs []hubConfig `yaml:"configs"`
	}

	if header := cardHeader.FindSubmatch(card); header != nil {
		if err := yaml.Unmarshal(header[1], &facts); err != nil {
			return nil, fmt.Errorf("the header of %s: %w", hub.CardFile, err)
		}
	}
	if err := yaml.Unmarshal(metadata, &facts); err != nil {
		return nil, fmt.Errorf("%s: %w", metadataFile, err)
	}

	// Of two entries with one name, the later one counts.
	var configs []hubConfig
	positions := map[string]int{}
	for _, c := range facts.Configs {
		if c.Name == "" {
			return nil, errors.New("the dataset's card has an entry of configs without a config_name")
		}

		if i, isRepeated := positions[c.Name]; isRepeated {
			configs[i] = c
			continue
		}
		positions[c.Name] = len(configs)
		configs = append(configs, c)
	}
	return configs, nil
}

// chooseConfig returns the configuration with a name, or for "" the default one.
func chooseConfig(configs []hubConfig, name string) (hubConfig, error) {
	var names []string
	var chosen []hubConfig
	for _, c := range configs {
		names = append(names, c.Name)

		isDefault := c.Default || c.Name == defaultConfig || len(configs) == 1
		if c.Name == name || (name == "" && isDefault) {
			chosen = append(chosen, c)
		}
	}
	if len(chosen) == 1 {
		return chosen[0], nil
	}

	problem := "several configurations, and no single default"
	if name != "" {
		problem = "no configuration " + name
	}
	err := fmt.Errorf("the dataset has %s: set name to one of %s", problem, strings.Join(names, ", "))
	return hubConfig{}, job.FixableInDataset(err, "name", names...)
}

// listedSplits returns the patterns of each split that data_files lists, or nil if the key is missing. Its value is a list of
// splits with their paths, or only the paths of the training data.
func (c hubConfig) listedSplits() (map[string][]string, error) {
	if c.Files.IsZero() || c.Files.ShortTag() == "!!null" {
		return nil, nil
	}
	if patterns, ok := stringsOf(c.Files); ok {
		return map[string][]string{"train": patterns}, nil
	}

	malformed := fmt.Errorf("the dataset's card has invalid data_files for configuration %s: "+
		"expected paths, or a list in which each split appears once with its path", c.Name)

	var entries []struct {
		Split string    `yaml:"split"`
		Path  yaml.Node `yaml:"path"`
	}
	if err := c.Files.Decode(&entries); err != nil {
		return nil, malformed
	}

	splits := map[string][]string{}
	for _, entry := range entries {
		patterns, ok := stringsOf(entry.Path)
		if !ok || entry.Split == "" || splits[entry.Split] != nil {
			return nil, malformed
		}
		splits[entry.Split] = patterns
	}
	return splits, nil
}

// stringsOf decodes a YAML string or list of strings.
func stringsOf(n yaml.Node) (all []string, ok bool) {
	var one string
	if n.Decode(&one) == nil {
		return []string{one}, one != ""
	}

	err := n.Decode(&all)
	return all, err == nil && !slices.Contains(all, "")
}
