package shell

import (
	"os/exec"
	"slices"
	"strings"
	"testing"

	"carillon/internal/terminal"
)

func TestAShellGetsTheSameArguments(t *testing.T) {
	args := []string{
		"plain", "", "two words", "it's", `"quoted"`, "$HOME", "`pwd`", "$(pwd)", "*", "~", "a;b|c&d>e", "#", "!!", "{a,b}", `\n`, "%s",
		"=ls", "= x", "-n", "line\nbreak\n", "tab\tbed", "\x1b[2J", "a\r\n", "\xff\xfe", "\u202eright\u009b", "日本語",
	}

	command := "printf '%s\\0' " + Quote(args...)
	if shown := terminal.Escape(command); shown != command || strings.Contains(command, "\t") {
		t.Errorf("the command %q is shown as %q", command, shown)
	}

	for _, shell := range []string{"sh", "bash"} {
		out, err := exec.CommandContext(t.Context(), shell, "-c", command).Output()
		got := strings.Split(strings.TrimSuffix(string(out), "\x00"), "\x00")
		if err != nil || !slices.Equal(got, args) {
			t.Errorf("%s gets %q, %v; want %q", shell, got, err, args)
		}
	}
}

func TestOrdinaryWordsAreNotQuoted(t *testing.T) {
	got := Quote("carillon", "train", Path("runs/a@4"), Path("-b.csv"), "--set", "lora.r=8", "two words")
	if want := "carillon train runs/a@4 ./-b.csv --set lora.r=8 'two words'"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
