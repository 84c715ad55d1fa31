package cli

import (
	"strings"
	"testing"
)

// The command that continues a job names the machines and the store again.
func TestRepeatedFlags(t *testing.T) {
	cmd := launchCommand()
	err := cmd.ParseFlags([]string{"--hosts", "h", "--store", "s3://b/team?region=eu", "--set", "lanes=2", "--out", "o", "--resume", "--json"})
	if err != nil {
		t.Fatal(err)
	}
	if got, want := repeatedFlags(cmd), " --hosts h --json --store 's3://b/team?region=eu'"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
}

func TestTheNumberOfMachinesDoesNotChangeTheJob(t *testing.T) {
	const recipe = "../../recipes/mails.yaml"
	base := "base_model=../../demo/base"
	alone, err := readRecipe(recipe, []string{base})
	if err != nil {
		t.Fatal(err)
	}
	cmd := submitCommand()
	cmd.SetContext(t.Context())
	for nodes, want := range map[string]string{"3": "1, 2, 4 or 8 nodes", "12": "to use 12 nodes set lanes: "} {
		cfg, err := submitFlags{set: []string{base, "max_nodes=" + nodes}}.config(cmd, recipe)
		if err != nil {
			t.Fatal(err)
		}
		if diff := cfg.Spec.IdentityDiff(alone); len(diff) > 0 {
			t.Errorf("max_nodes %s: %s", nodes, diff)
		}
		if got := describeLanes(cfg.Spec); !strings.Contains(got, want) {
			t.Errorf("max_nodes %s: %q, want %q in it", nodes, got, want)
		}
	}
}

// The command that continues a job takes the recipe beside its result, which names the cluster's store.
func TestOnlyAResumedJobMayNameAStore(t *testing.T) {
	cmd := submitCommand()
	cmd.SetContext(t.Context())
	for _, resume := range []bool{false, true} {
		f := submitFlags{set: []string{"base_model=../../demo/base", "store=s3://b/team"}, resume: resume}
		if _, err := f.config(cmd, "../../recipes/mails.yaml"); (err == nil) != resume {
			t.Errorf("resume %t: %v", resume, err)
		}
	}
}
