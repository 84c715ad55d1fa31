package cli

import (
	"bytes"
	"os"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

// The programs node and coordinator are the commands of these names: they print the same
// help and the same errors, and end with the same status.
func TestProgramsAreCommands(t *testing.T) {
	for name, program := range map[string]func() *cobra.Command{"Node": Node, "Coordinator": Coordinator} {
		verb := strings.ToLower(name)
		source, err := os.ReadFile("../../" + verb + "/main.go")
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(string(source), "func main() { cli.Main(cli."+name+"()) }") {
			t.Errorf("cmd/%s does not run cli.%s", verb, name)
		}

		for _, args := range [][]string{
			{"--help"}, {"--nmae", "x"}, {"more"}, {"--name", "?", "--coordinators", "c1", "--dir", "x"},
		} {
			status, text := output(t, program(), args...)
			wantStatus, want := output(t, Carillon(), append([]string{verb}, args...)...)

			// Each program names itself in its reference to the help, in its errors and in its usage line.
			want, _, _ = strings.Cut(want, " (see ")
			want = strings.ReplaceAll(want, "carillon: ", "")
			want = strings.Replace(want, "  carillon "+verb+" [", "  "+verb+" [", 1)
			if status != wantStatus || want == "" || !strings.HasPrefix(text, want) {
				t.Errorf("%s %q ends with status %d and prints\n%s\nwant status %d and\n%s", verb, args, status, text, wantStatus, want)
			}
		}
	}
}

// Whoever looks for a command finds it in the file of its name.
func TestCommandsHaveTheirFiles(t *testing.T) {
	for _, cmd := range Carillon().Commands() {
		if _, err := os.Stat(cmd.Name() + ".go"); err != nil {
			t.Errorf("carillon %s: %v", cmd.Name(), err)
		}
	}
}

// output returns a program's exit status and all that it prints.
func output(t *testing.T, program *cobra.Command, args ...string) (int, string) {
	t.Helper()
	var out bytes.Buffer
	status := execute(t.Context(), program, args, nil, &out, &out)
	return status, out.String()
}
