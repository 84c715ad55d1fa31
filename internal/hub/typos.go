package hub

import (
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"carillon/internal/typo"
)

// IsPath reports whether a name such as runs/chat is a path rather than a repository, so that a typo in a path does
// not fetch a stranger's model. It is a path if its first component is a local directory, or "runs", the default
// directory of runs. A name that ends in @COMMIT is never a path, so that a pinned base model is found from any working
// directory. Neither is one that ends in @main, which is how a user asks for the repository.
func IsPath(name string) bool {
	first, _, _ := strings.Cut(name, "/")
	_, revision, _ := strings.Cut(name, "@")

	namesRepository := revision == "main" || commitPattern.MatchString(revision)
	return (first == "runs" || isDir(first)) && !namesRepository
}

func isDir(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}

// repoAddress matches the URL path of a repository's web page, such as Qwen/Qwen3-0.6B/tree/v1. It captures the
// repository's name and the optional revision.
var repoAddress = regexp.MustCompile(
	`^(?:models/|datasets/)?([\w.-]+(?:/[\w.-]+)??(?:@[\w.-]+)?)(?:/(?:tree|blob|resolve|commit)/([\w.-]+).*|/viewer.*|/?(?:[?#].*)?)$`)

// NameInURL returns the name of the repository at an address on the Hub, such as Qwen/Qwen3-0.6B@v1 for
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
	if similar, ok := typo.Dir(path); ok {
		return fmt.Errorf("there is no directory %s; did you mean %s?", path, similar)
	}
	return nil
}

// noDirectory returns the error for a model's path that does not exist.
func (c Client) noDirectory(name string) error {
	if err := CheckTypo(name); err != nil {
		return err
	}

	id, _, _ := strings.Cut(name, "@")
	if isDir(id) {
		return fmt.Errorf("there is no directory %s; write %s, because a local model or run takes no @", name, id)
	}
	if repoName.MatchString(name) && IsPath(name) {
		return fmt.Errorf("there is no directory %s; for the Hub's repository of that name, write %s@main", name, id)
	}
	return fmt.Errorf("there is no directory %s; %s", name, c.adviceForName(name))
}

// foreignNames are other programs' ways to name a model. The first pattern that matches a name applies.
var foreignNames = []struct {
	pattern *regexp.Regexp
	advice  string
}{
	{regexp.MustCompile(`^~|\$`), "~ and variables are not expanded: write the full path"},
	{regexp.MustCompile(`(?i)\.gguf$|-gguf:`), "GGUF cannot be loaded: use the Hub's model that it was converted from"},
	{regexp.MustCompile(`://`), "copy the model's files to this machine, and give their directory"},
	{
		regexp.MustCompile(`^[\w./-]+:[\w.-]+$`),
		"Ollama's models cannot be loaded: use the original on the Hugging Face Hub, such as Qwen/Qwen3-0.6B for qwen3:0.6b",
	},
	{
		regexp.MustCompile(`^(gpt-[3-9]|claude-|gemini-)[^/]*$`),
		"that model's weights are not public: use one from the Hugging Face Hub, such as Qwen/Qwen3-0.6B",
	},
	{regexp.MustCompile(`/checkpoint-\d+/?$`), "if this is a run of Carillon, give the run's directory"},
}

// adviceForName says what to write in place of a name that is neither a directory nor a repository.
func (c Client) adviceForName(name string) string {
	if local, ok := c.localModelNamed(name); ok {
		return "did you mean " + local + "?"
	}

	for _, foreign := range foreignNames {
		if foreign.pattern.MatchString(name) {
			return foreign.advice
		}
	}

	if strings.Contains(name, "/") {
		return "expected the path of a model, or a name on the Hugging Face Hub such as openai-community/gpt2"
	}
	return "on the Hugging Face Hub, names look like OWNER/NAME: find the owner at https://huggingface.co/models?search=" +
		url.QueryEscape(name)
}

// localModelNamed returns runs/NAME if that run exists, or else OWNER/NAME if such a model is in the cache.
func (c Client) localModelNamed(name string) (fullName string, ok bool) {
	if strings.Contains(name, "/") {
		return "", false
	}
	if run := filepath.Join("runs", name); isDir(run) {
		return run, true
	}

	entries, _ := os.ReadDir(c.Cache) // An unreadable cache gives no suggestions.
	for _, entry := range entries {
		if repo, ok := cachedModel(entry.Name()); ok && strings.EqualFold(filepath.Base(repo), name) {
			return repo, true
		}
	}
	return "", false
}

// cachedModel returns OWNER/NAME for the cache's directory models--OWNER--NAME.
func cachedModel(dirName string) (name string, ok bool) {
	name, ok = strings.CutPrefix(dirName, string(Model)+"--")
	return strings.ReplaceAll(name, "--", "/"), ok
}

// AdviceForPath says what to write in place of a path that exists, but is not the directory of a model.
func AdviceForPath(path string) string {
	if name, ok := cachedModel(filepath.Base(path)); ok {
		return "for a model in the Hub's cache, give its name, " + name
	}

	entries, _ := os.ReadDir(path) // If path is a file, this fails, and there are no entries.
	for _, entry := range entries {
		if inner := filepath.Join(path, entry.Name()); holdsModel(inner) {
			return "give a directory in it, such as " + inner
		}
	}

	if parent := filepath.Join(path, ".."); holdsModel(parent) {
		return "give the directory that contains it, " + parent
	}
	return "give the directory that training or save_pretrained has written, or a name on the Hugging Face Hub"
}

// holdsModel reports whether dir is the directory of a model, an adapter or a run.
func holdsModel(dir string) bool {
	return slices.ContainsFunc([]string{"config.json", "adapter_config.json", "run.json"}, func(name string) bool {
		return exists(filepath.Join(dir, name))
	})
}
