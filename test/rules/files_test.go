package rules

import (
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// How the program reads and writes files, and which files (or all in a folder) need not follow
// the rule.
var fileRules = []struct {
	call    *regexp.Regexp
	folders []string
	why     string
	except  map[string]string
}{
	{
		regexp.MustCompile(`os\.(Rename|Link|WriteFile)\(`), []string{""},
		"after a power failure the file may be empty or gone: use internal/durable", map[string]string{
			"internal/durable/":      "it is the rule",
			"objstore/dir/":          "syncs the file before, and the folder after",
			"export/":                "syncs all files of an export before it gets its name",
			"cluster/bundle/host.go": "syncs all files of a bundle before it gets its name",
			"cluster/daemon/":        "none of its files is used after a crash of the host",
			"objectives/grader/":     "a temporary file that ends with the process",
			"model/shared.go":        "checks a hash whenever it opens the file, and writes it again if that is wrong",
			"model/feature/cache.go": "checks a hash whenever it opens the file, and computes again what is wrong",
		},
	},
	{
		regexp.MustCompile(`os\.ReadFile\(`),
		[]string{
			"model/", "export/", "predict/infer/", "checkpoint/upload/", "data/", "families/",
			"internal/tokenizer/", "internal/safetensors/",
		},
		"a stranger's file may fill the memory: use internal/bounded", nil,
	},
}

func TestFilesAreDurableAndBounded(t *testing.T) {
	for _, f := range goFiles() {
		for _, rule := range fileRules {
			if !f.isProgram() || !startsWithAny(f.path, rule.folders) || startsWithAny(f.path, slices.Collect(maps.Keys(rule.except))) {
				continue
			}
			for line := range strings.Lines(f.text) {
				if rule.call.MatchString(line) {
					t.Errorf("%s: %s\n%s", f.path, strings.TrimSpace(line), rule.why)
				}
			}
		}
	}
}

func startsWithAny(path string, prefixes []string) bool {
	return slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(path, p) })
}

func TestExemptedFilesExist(t *testing.T) {
	for _, rule := range fileRules {
		for prefix := range rule.except {
			if !slices.ContainsFunc(goFiles(), func(f goFile) bool { return strings.HasPrefix(f.path, prefix) }) {
				t.Errorf("%s is exempt from the rule for %s, but does not exist", prefix, rule.call)
			}
		}
	}
}
