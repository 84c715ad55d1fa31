package cli

import (
	"testing"
)

// The command that continues a job names the machines and the store again.
func TestSameCommand(t *testing.T) {
	cmd := launchCommand()
	err := cmd.ParseFlags([]string{
		"--hosts", "h", "--store", "s3://b/team?region=eu", "--set", "lanes=2", "--out", "o", "--resume", "--json",
		"--program", "a", "--program", "b",
	})
	if err != nil {
		t.Fatal(err)
	}

	want := "launch --hosts h --json --program a --program b --store 's3://b/team?region=eu'"
	if got := sameCommand(cmd); got != want {
		t.Errorf("%q, want %q", got, want)
	}
}
