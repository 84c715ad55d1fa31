package cli

import (
	"testing"
)

// The command that continues a job names the machines and the store again.
func TestSameCommand(t *testing.T) {
	cmd := launchCommand()
	err := cmd.ParseFlags([]string{
		"--hosts", "h", "--store", "s3://b/team?region=eu", "--set", "lanes=2", "--out", "o", "--resume", "--json",
	})
	if err != nil {
		t.Fatal(err)
	}
	if got, want := sameCommand(cmd), "launch --hosts h --json --store 's3://b/team?region=eu'"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
}
