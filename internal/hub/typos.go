package hub

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/agnivade/levenshtein"
)

// IsPath reports whether a name such as runs/chat is a path rather than a repository, so that a typo in a path does
// not fetch a stranger's model. It is a path if its first component is a local directory, or "runs", the default
// directory of runs. A name with a revision never counts, so that a pinned base model is found from any directory.
func IsPath(name string) bool {
	first, _, _ := strings.Cut(name, "/")
	return (first == "runs" || isDir(first)) && !strings.Contains(name, "@")
}

func isDir(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}

// repoAddress matches the path of a repository's page: the name, and the revision if the page shows files.
var repoAddress = regexp.MustCompile(
	`^(?:models/|datasets/)?([\w.-]+(?:/[\w.-]+)??(?:@[\w.-]+)?)(?:/(?:tree|blob|resolve|commit)/([\w.-]+).*|/viewer.*|/?(?:[?#].*)?)$`)

// NameInURL returns the name of the repository at an address on the hub, such as Qwen/Qwen3-0.6B@v1 for
// https://huggingface.co/Qwen/Qwen3-0.6B/tree/v1. ok is false for any other text.
func (c Client) NameInURL(address string) (name string, ok bool) {
	hosts := []string{"huggingface.co/", "www.huggingface.co/", "hf.co/", "hf://"}
	if c.Endpoint != "" {
		hosts = append(hosts, withoutHTTP(c.Endpoint)+"/")
	}

	for _, host := range hosts {
		path, onHub := strings.CutPrefix(withoutHTTP(address), host)
		found := repoAddress.FindStringSubmatch(path)
		if !onHub || found == nil {
			continue
		}

		name = withOwner(found[1])
		if revision := found[2]; revision != "" && revision != "main" {
			name += "@" + revision
		}
		return name, repoName.MatchString(name)
	}
	return "", false
}

func withoutHTTP(address string) string {
	return strings.TrimPrefix(strings.TrimPrefix(address, "https://"), "http://")
}

// CheckTypo returns an error with a suggestion if a path does not exist, but a directory with a similar path does.
func CheckTypo(path string) error {
	if exists(filepath.Clean(path)) {
		return nil
	}
	if similar, ok := similarDir(path); ok {
		return fmt.Errorf("there is no directory %s; did you mean %s?", path, similar)
	}
	return nil
}

// noDirectory returns the error for a model's path that does not exist.
func noDirectory(name string) error {
	if err := CheckTypo(name); err != nil {
		return err
	}
	if repoName.MatchString(name) && IsPath(name) {
		return fmt.Errorf("there is no directory %s; for the Hub's repository of that name, write %[1]s@main", name)
	}
	return fmt.Errorf("there is no directory %s; on the Hugging Face Hub, names look like openai-community/gpt2", name)
}

// similarDir returns the directory that a path names once the typos in its components are corrected.
func similarDir(path string) (similar string, ok bool) {
	path = filepath.Clean(path)
	if isDir(path) {
		return path, true
	}
	if filepath.Dir(path) == path {
		return "", false
	}

	parent, ok := similarDir(filepath.Dir(path))
	if !ok {
		return "", false
	}

	name := strings.ToLower(filepath.Base(path))
	maxEdits := min(2, len(name)/2)
	entries, _ := os.ReadDir(parent) // An unreadable directory gives no suggestions.

	for _, entry := range entries {
		candidate := filepath.Join(parent, entry.Name())
		edits := levenshtein.ComputeDistance(name, strings.ToLower(entry.Name()))
		if edits <= maxEdits && isDir(candidate) {
			similar = candidate
			maxEdits = edits - 1
		}
	}
	return similar, similar != ""
}
