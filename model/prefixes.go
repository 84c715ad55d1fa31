package model

import (
	"encoding/json"
	"path/filepath"
	"slices"

	"carillon/internal/bounded"
)

// TaskPrefixes returns the sorted prefixes in the task_specific_params of the model in dir, such as T5's "summarize: ". It returns
// nil if config.json cannot be read. Reporting that error is left to Inspect.
func TaskPrefixes(dir string) (prefixes []string) {
	var config struct {
		Tasks map[string]struct {
			Prefix string `json:"prefix"`
		} `json:"task_specific_params"`
	}

	text, _ := bounded.ReadFile(filepath.Join(dir, "config.json"), bounded.Config)
	_ = json.Unmarshal(text, &config)

	for _, task := range config.Tasks {
		if task.Prefix != "" {
			prefixes = append(prefixes, task.Prefix)
		}
	}
	slices.Sort(prefixes)
	return slices.Compact(prefixes)
}
