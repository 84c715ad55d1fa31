package cli

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

// shown matches a command in a document or a deployment: what follows "carillon", up to a
// character that ends it in a shell, in Markdown or in a comment.
var shown = regexp.MustCompile("(?:^|[ /`(])carillon ([a-z][^`|>;#\\n]*)")

// another matches text after "carillon" that is no command: "carillon" is an argument of
// kubectl there, or part of a file's name.
var another = regexp.MustCompile(`^(create secret|s3:|gs:|features \d)`)

// argument matches an item of a container's args.
var argument = regexp.MustCompile(`^\s+- (coordinator|node|--[a-z-]+.*)$`)

// code reports whether a line of Markdown is code.
func code(line string) bool { return strings.HasPrefix(line, "    ") }

// commandsOf lists the commands of a file.
func commandsOf(path, text string) (all []string) {
	if strings.HasSuffix(path, ".service") {
		text = strings.ReplaceAll(text, "\\\n", "")
	}

	inside := "" // the command that is being collected from a container's args
	inShellBlock := false
	for line := range strings.Lines(text) {
		line = strings.TrimRight(line, "\n")
		if strings.HasPrefix(line, "```") {
			inShellBlock = line == "```sh"
		}

		if m := argument.FindStringSubmatch(line); m != nil && strings.HasSuffix(path, ".yaml") {
			if strings.HasPrefix(m[1], "--") {
				inside += " " + m[1]
			} else {
				inside = m[1]
			}
			continue
		}
		if inside != "" {
			all = append(all, inside)
			inside = ""
		}

		spans := []string{line}
		if strings.HasSuffix(path, ".md") && !code(line) && !inShellBlock {
			spans = regexp.MustCompile("`[^`]+`").FindAllString(line, -1)
		} else if strings.HasPrefix(strings.TrimSpace(line), "#") && !strings.Contains(line, "carillon cluster ca ") {
			continue // This line is a comment in prose.
		}

		for _, span := range spans {
			for _, m := range shown.FindAllStringSubmatch(span, -1) {
				all = append(all, m[1])
			}
		}
	}
	return all
}

// wrong names the first verb or flag of a command that does not exist.
func wrong(command string) string {
	var words []string
	for w := range strings.FieldsSeq(command) {
		if w == "&&" || w == "\\" || w == "&" || w == "…" {
			break
		}
		words = append(words, strings.TrimRight(w, ".,:"))
		if strings.HasSuffix(w, ".") {
			break // The sentence ends here.
		}
	}
	if len(words) == 0 || words[0] == "help" || another.MatchString(command) {
		return ""
	}

	cmd, rest, err := Carillon().Find(words)
	if err != nil || !cmd.HasParent() {
		return "no such verb"
	}
	if isParent(cmd) && len(rest) > 0 && !strings.HasPrefix(rest[0], "-") {
		return "no verb " + rest[0] + " of " + cmd.Name()
	}

	for _, w := range rest {
		name, ok := strings.CutPrefix(w, "--")
		name, _, _ = strings.Cut(name, "=")
		if ok && !known(cmd, strings.Trim(name, "'\",.):]")) {
			return "no flag " + w
		}
	}
	return ""
}

func known(cmd *cobra.Command, flag string) bool {
	return cmd.Flags().Lookup(flag) != nil || cmd.InheritedFlags().Lookup(flag) != nil || flag == "help"
}

// Every command in a document or a deployment uses existing verbs and flags.
func TestDocumentedCommandsExist(t *testing.T) {
	const top = "../../.."
	found := 0
	for _, where := range []string{"README.md", "docs", "deploy", "cluster/bundle/templates"} {
		err := filepath.WalkDir(filepath.Join(top, where), func(path string, d fs.DirEntry, err error) error {
			if err != nil {
				return err
			}
			if d.IsDir() || slices.Contains([]string{".go", ".json", ".py"}, filepath.Ext(path)) {
				return nil
			}

			text, err := os.ReadFile(path)
			if err != nil {
				return err
			}
			for _, command := range commandsOf(path, string(text)) {
				found++
				if w := wrong(command); w != "" {
					t.Errorf("%s: carillon %s: %s", path, command, w)
				}
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	if found < 80 {
		t.Errorf("only %d commands were found", found)
	}

	for command, want := range map[string]string{
		"trian recipe.yaml":                  "no such verb",
		"cluster ca isue x":                  "no verb isue",
		"node --tokenfile x":                 "no flag --tokenfile",
		"submit r.yaml --wait":               "",
		"checkpoints list x":                 "",
		"cluster ca token --dir ca --ttl 1h": "",
	} {
		if got := wrong(command); (want == "") != (got == "") || !strings.Contains(got, want) {
			t.Errorf("carillon %s: %q, want %q", command, got, want)
		}
	}
}
