package jobs

import (
	"cmp"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"carillon/serve/models"
)

// pathRule replaces a path of the server.
type pathRule struct {
	path  *regexp.Regexp
	with  string
	broad bool // it could match a path in a user's data
}

// pathRules returns the rules for the server's folder, the operator's models, and the caches.
func (c Config) pathRules() []pathRule {
	rules := []pathRule{
		{regexp.MustCompile(regexp.QuoteMeta(c.Dir) + `/(files/[^/]+/content/)?`), "", false},
		{regexp.MustCompile(`/[^\s"'<>]*/models--([^\s/]+?)--([^\s/]+)/snapshots/\w+`), "$1/$2", false}, // the cache of the Hub
	}
	entries := slices.Concat(c.Models.List(), c.Models.Runs())
	slices.SortFunc(entries, func(a, b models.Entry) int { return cmp.Compare(len(b.Path), len(a.Path)) })
	for _, e := range entries {
		if filepath.IsAbs(e.Path) {
			rules = append(rules, pathRule{path: regexp.MustCompile(regexp.QuoteMeta(e.Path) + `\b`), with: strings.ReplaceAll(e.ID, "$", "$$"), broad: false})
		}
	}
	for _, folder := range []func() (string, error){os.UserCacheDir, os.Getwd, os.UserHomeDir} {
		if dir, err := folder(); err == nil && dir != "/" {
			rules = append(rules, pathRule{path: regexp.MustCompile(`\B` + regexp.QuoteMeta(dir) + `/([\w.-]+/)*`), with: "", broad: true})
		}
	}
	return append(rules, pathRule{path: regexp.MustCompile(regexp.QuoteMeta(c.Dir)), with: "the server's folder", broad: true})
}

// WithoutPaths removes the server's folders from a text for a client.
func (q *Queue) WithoutPaths(text string) string {
	for _, rule := range q.paths {
		text = rule.path.ReplaceAllString(text, rule.with)
	}
	return text
}

// withoutInputPaths is WithoutPaths for a text with a user's data. It removes only the paths of models and uploaded files.
func (q *Queue) withoutInputPaths(text string) string {
	for _, rule := range q.paths {
		if !rule.broad {
			text = rule.path.ReplaceAllString(text, rule.with)
		}
	}
	return text
}
