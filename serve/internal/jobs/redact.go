package jobs

import (
	"cmp"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"carillon/serve/internal/models"
)

// Redactor removes the server's paths from texts that are sent to clients.
type Redactor struct {
	rules []pathRule
}

// pathRule replaces a path of the server.
type pathRule struct {
	path        *regexp.Regexp
	replacement string
	broad       bool // whether the rule could also match a path in a user's data
}

// hubSnapshot matches the directory of a model in the Hugging Face cache, and captures the model's owner and name.
var hubSnapshot = regexp.MustCompile(`/[^\s"'<>]*/models--([^\s/]+?)--([^\s/]+)/snapshots/\w+`)

// newRedactor returns a redactor for the server's directory, the models in the catalog, and the caches.
func newRedactor(c Config) Redactor {
	serverDir := regexp.QuoteMeta(c.Dir)
	rules := []pathRule{
		// Remove the server's directory from a path. Of an uploaded file, keep only the name.
		{path: regexp.MustCompile(serverDir + `/(files/[^/]+/content/)?`)},
		{path: hubSnapshot, replacement: "$1/$2"},
	}

	// The path of a model becomes its id. Longer paths come first, because one path may contain another.
	entries := slices.Concat(c.Models.List(), c.Models.Runs())
	slices.SortFunc(entries, func(a, b models.Entry) int { return cmp.Compare(len(b.Path), len(a.Path)) })
	for _, e := range entries {
		if filepath.IsAbs(e.Path) {
			path := regexp.MustCompile(regexp.QuoteMeta(e.Path) + `\b`)
			rules = append(rules, pathRule{path: path, replacement: strings.ReplaceAll(e.ID, "$", "$$")})
		}
	}

	// Reduce any other path in the cache, working or home directory to its last element.
	for _, findDir := range []func() (string, error){os.UserCacheDir, os.Getwd, os.UserHomeDir} {
		if dir, err := findDir(); err == nil && dir != "/" {
			path := regexp.MustCompile(`\B` + regexp.QuoteMeta(dir) + `/([\w.-]+/)*`)
			rules = append(rules, pathRule{path: path, broad: true})
		}
	}

	rules = append(rules, pathRule{path: regexp.MustCompile(serverDir), replacement: "the server's directory", broad: true})
	return Redactor{rules: rules}
}

// WithoutPaths removes the server's directories from a text for a client.
func (r Redactor) WithoutPaths(text string) string {
	for _, rule := range r.rules {
		text = rule.path.ReplaceAllString(text, rule.replacement)
	}
	return text
}

// withoutInputPaths removes only the paths of models and uploaded files. Use it for a text that contains a user's data,
// which WithoutPaths could alter if it happens to mention a path such as the server's home directory.
func (r Redactor) withoutInputPaths(text string) string {
	for _, rule := range r.rules {
		if !rule.broad {
			text = rule.path.ReplaceAllString(text, rule.replacement)
		}
	}
	return text
}
