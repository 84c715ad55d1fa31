package cli

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/rogpeppe/go-internal/diff"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"carillon/job/recipe"
)

var update = flag.Bool("update", false, "rewrite testdata/surface.txt and the reference pages")

// allCommands returns a command, and all below it.
func allCommands(cmd *cobra.Command) []*cobra.Command {
	all := []*cobra.Command{cmd}
	for _, sub := range cmd.Commands() {
		all = append(all, allCommands(sub)...)
	}
	return all
}

// Users' scripts depend on the commands, their flags and the recipe's keys, so none changes by accident.
func TestSurface(t *testing.T) {
	const golden = "testdata/surface.txt"

	var got strings.Builder
	for _, cmd := range allCommands(Carillon()) {
		fmt.Fprintln(&got, strings.TrimSuffix(usageLine(cmd), " [flags]"))
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			fmt.Fprintln(&got, strings.TrimSuffix("  --"+f.Name+" -"+f.Shorthand, " -"))
		})
	}
	fmt.Fprintf(&got, "recipe\n  %s\n", strings.Join(slices.Sorted(slices.Values(recipe.Keys())), "\n  "))

	if *update {
		if err := os.WriteFile(golden, []byte(got.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}

	want, err := os.ReadFile(golden)
	if err != nil {
		t.Fatal(err)
	}
	if changes := diff.Diff(golden, want, "the program", []byte(got.String())); changes != nil {
		t.Errorf("%s\nIf you mean to change this, run go test ./cmd/internal/cli -run Surface -update", changes)
	}
}

func TestHelpStartsWithExamplesThatExist(t *testing.T) {
	for _, cmd := range allCommands(Carillon()) {
		if cmd.Example == "" && !isParent(cmd) {
			t.Errorf("%s has no example", cmd.CommandPath())
		}

		for _, command := range commandsOf("", cmd.Example) {
			if w := wrong(command); w != "" {
				t.Errorf("carillon %s: %s", command, w)
			}
		}
	}
}

func TestHelpOfTrainIsShort(t *testing.T) {
	_, help := output(t, Carillon(), "train", "--help")

	if rows := strings.Count(help, "\n"); rows > 70 {
		t.Errorf("%d rows, want at most 70:\n%s", rows, help)
	}
	for line := range strings.SplitSeq(help, "\n") {
		if utf8.RuneCountInString(line) > 80 {
			t.Errorf("%q is wider than a terminal", line)
		}
	}
}

func TestAdviceNamesWhatExists(t *testing.T) {
	root := Carillon()

	var advice []string
	for _, h := range hints {
		advice = append(advice, h.text)
	}
	for _, s := range flagSynonyms {
		advice = append(advice, s.replacement)
	}
	for _, s := range commandSynonyms {
		advice = append(advice, "carillon "+s.replacement)
	}

	for _, text := range advice {
		for _, command := range strings.Split(text, "carillon ")[1:] {
			command, _, _ = strings.Cut(command, ";")
			if w := wrong(command); w != "" && command != "--version" {
				t.Errorf("%q: %s", text, w)
			}
		}

		for word := range strings.FieldsSeq(text) {
			name, isFlag := strings.CutPrefix(strings.TrimRight(word, ",;"), "--")
			if isFlag && !slices.ContainsFunc(allCommands(root), func(cmd *cobra.Command) bool { return hasFlag(cmd, name) }) {
				t.Errorf("%q: no command has %s", text, word)
			}
		}
	}
}
