package cli

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"text/template"

	"github.com/rogpeppe/go-internal/diff"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// checkReference fills in the template of a page in docs/reference, and compares the result with the page.
func checkReference(t *testing.T, name string, data any) {
	t.Helper()

	var want strings.Builder
	layout := template.Must(template.ParseFiles(filepath.Join("testdata", "reference", name+".tmpl")))
	if err := layout.Execute(&want, data); err != nil {
		t.Fatal(err)
	}

	path := filepath.Join(root, "docs", "reference", name)
	if *update {
		if err := os.WriteFile(path, []byte(want.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}

	got, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if changes := diff.Diff(name, got, "the program", []byte(want.String())); changes != nil {
		t.Errorf("%s\nThe page is out of date. Run go test ./cmd/internal/cli -run Reference -update", changes)
	}
}

// commandSection describes one command in the reference.
type commandSection struct {
	Name, Summary, Usage string

	Flags  []string // descriptions of the command's own flags
	Shared string   // names of its shared flags
}

func TestReferenceOfCommands(t *testing.T) {
	// Some flags take their defaults from these variables.
	for name := range ownVariables {
		t.Setenv(name, "")
	}

	commands := slices.DeleteFunc(allCommands(Carillon()), isParent)
	shared := sharedFlags(commands)

	var sections []commandSection
	for _, cmd := range commands {
		sections = append(sections, describeCommand(cmd, shared))
	}

	checkReference(t, "cli.md", map[string]any{
		"StoppedStatus": stoppedStatus,
		"Shared":        slices.Sorted(maps.Values(shared)),
		"Commands":      sections,
	})
}

// sharedFlags maps the name of a flag to its most common description, if at least three commands have that one.
func sharedFlags(commands []*cobra.Command) map[string]string {
	shared := map[string]string{}
	uses := map[string]int{}

	for _, cmd := range commands {
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			description := describeFlag(f)
			uses[description]++
			if uses[description] >= 3 && uses[description] > uses[shared[f.Name]] {
				shared[f.Name] = description
			}
		})
	}
	return shared
}

func describeCommand(cmd *cobra.Command, shared map[string]string) commandSection {
	var own, sharedNames []string
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if description := describeFlag(f); description == shared[f.Name] {
			sharedNames = append(sharedNames, "`--"+f.Name+"`")
		} else {
			own = append(own, description)
		}
	})

	return commandSection{
		Name:    cmd.CommandPath(),
		Summary: cmd.Short,
		Usage:   strings.TrimSuffix(usageLine(cmd), " [flags]"),
		Flags:   own,
		Shared:  strings.Join(sharedNames, ", "),
	}
}

// describeFlag returns a flag's syntax, help and default as Markdown.
func describeFlag(f *pflag.Flag) string {
	value, help := pflag.UnquoteUsage(f)
	syntax := "`" + strings.TrimSpace("--"+f.Name+" "+strings.ToUpper(value)) + "`"
	if f.Shorthand != "" {
		syntax += ", `-" + f.Shorthand + "`"
	}

	if !slices.Contains([]string{"", "0", "0s", "false", "[]"}, f.DefValue) {
		portable := strings.Replace(f.DefValue, stateDir(), "~/.cache/carillon/node", 1)
		help += " (default: `" + portable + "`)"
	}
	return syntax + ": " + help
}

// ownVariables completes a sentence about each of Carillon's own environment variables.
var ownVariables = map[string]string{
	"CARILLON_API_KEY":      "is the key that `verify --url` sends to a server",
	"CARILLON_COORDINATORS": "is the default of `--coordinators`",
	"CARILLON_DATASET_CACHE_LIMIT": "limits the [dataset cache](../guides/data.md#large-datasets), as in `200GB`. " +
		"The default is `20%` of the disk, and `0` turns it off",
	"CARILLON_DEVICE_MEMORY":         "limits the memory that is used on each device, as in `20GB`",
	"CARILLON_FAKEGPU_FAILS":         "makes a device of the [fake GPU](backends.md#the-fake-gpu) fail",
	"CARILLON_FORWARDED_CREDENTIALS": "is set by `launch` on its hosts, and names the file with your credentials for the store",
	"CARILLON_MAX_ISA":               "limits the instructions of the CPU kernels; `avx2` disables AVX-512",
	"CARILLON_TLS":                   "is the default of `--tls`, the directory with your certificate",
	"CARILLON_TOKEN":                 "is a node's join token",
	"CARILLON_TRACE":                 "names a directory in which each node writes a timeline of its steps",
	"CARILLON_XLA_FLAGS":             "adds flags for XLA, which [may change the bits](backends.md#determinism)",
}

func TestReferenceOfVariables(t *testing.T) {
	source := programSource(t)

	names := variablesIn(source, "CARILLON")
	if described := slices.Sorted(maps.Keys(ownVariables)); !slices.Equal(names, described) {
		t.Fatalf("the program reads %v, but ownVariables describes %v", names, described)
	}

	var own []string
	for _, name := range names {
		own = append(own, fmt.Sprintf("`%s` %s.", name, ownVariables[name]))
	}

	checkReference(t, "environment.md", map[string][]string{
		"Own":    own,
		"Hub":    variablesIn(source, "HF|HUGGINGFACE|TRANSFORMERS"),
		"MLflow": variablesIn(source, "MLFLOW"),
		"S3":     variablesIn(source, "AWS"),
	})
}

// variablesIn returns the sorted names of the variables that source quotes. prefix is a regular expression.
func variablesIn(source, prefix string) []string {
	var names []string
	for _, match := range regexp.MustCompile(`"((?:`+prefix+`)_[A-Z0-9_]+)"`).FindAllStringSubmatch(source, -1) {
		names = append(names, match[1])
	}

	slices.Sort(names)
	return slices.Compact(names)
}

// programSource returns the text of all Go files in the repository, except tests and their support.
func programSource(t *testing.T) string {
	skipped := []string{".git", "out", "runs", "testdata", "testtool"}
	repository := os.DirFS(root)

	var source strings.Builder
	err := fs.WalkDir(repository, ".", func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && (slices.Contains(skipped, d.Name()) || strings.HasSuffix(d.Name(), "test")):
			return fs.SkipDir
		case !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go"):
			return nil
		}

		text, err := fs.ReadFile(repository, path)
		source.Write(text)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return source.String()
}
