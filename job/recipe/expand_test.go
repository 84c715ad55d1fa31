package recipe

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// aliasedRecipe returns a recipe with n copies of a dataset, each with n roles that have the same n names.
func aliasedRecipe(n int, name string) string {
	var b strings.Builder
	fmt.Fprintf(&b, "base_model: b\nmethod: lora\ndatasets:\n- &d\n  path: d.jsonl\n  roles:\n    r: &l [%s]\n",
		strings.Repeat(name+",", n))
	for i := range n {
		fmt.Fprintf(&b, "    r%d: *l\n", i)
	}
	return b.String() + strings.Repeat("- *d\n", n)
}

func TestAliasesHaveALimit(t *testing.T) {
	for name, text := range map[string]string{
		"many values":     aliasedRecipe(400, "a"),
		"long values":     aliasedRecipe(20, strings.Repeat("a", 10_000)),
		"an endless list": "labels: &l [a, *l]",
	} {
		if _, err := Parse("r.yaml", []byte(text)); err == nil || !strings.Contains(err.Error(), "16 MiB, the limit") {
			t.Errorf("%s: err = %.200v; want one that names the limit", name, err)
		}
	}
}

func TestARecipeFileHasALimit(t *testing.T) {
	path := filepath.Join(t.TempDir(), "r.yaml")
	if err := os.WriteFile(path, make([]byte, maxFileBytes+1), 0o644); err != nil {
		t.Fatal(err)
	}

	if _, err := Load(path); err == nil || !strings.Contains(err.Error(), "longer than 16 MiB, the limit") {
		t.Errorf("err = %.200v; want one that names the limit", err)
	}
}

func TestDatasetsMayShareAnAlias(t *testing.T) {
	columns := make([]string, 500)
	for i := range columns {
		columns[i] = fmt.Sprint("c", i)
	}

	text := "base_model: b\nmethod: lora\ndatasets:\n- {path: a.csv, columns: &c [" + strings.Join(columns, ",") + "]}\n" +
		strings.Repeat("- {path: b.csv, columns: *c}\n", 100)

	if datasets := recipeOf(t, text).Spec().Datasets; len(datasets) != 101 || len(datasets[100].Columns) != 500 {
		t.Errorf("%d datasets; want 101, each with 500 columns", len(datasets))
	}
}

func TestRaisingTheSizeLimitKeepsTheJob(t *testing.T) {
	before := whole(t)
	after := with(t, must(Load("testdata/whole.yaml")), "datasets.0.max_expanded_gb=20", "test_datasets.0.max_expanded_gb=2").Spec()

	if after.Datasets[0].MaxExpandedGB != 20 {
		t.Errorf("max_expanded_gb is %v, want 20", after.Datasets[0].MaxExpandedGB)
	}
	if Identity(after, [32]byte{}, [32]byte{}) != Identity(before, [32]byte{}, [32]byte{}) {
		t.Errorf("another identity: %q", Differences(before, after))
	}
	if RemoteProblem("datasets.max_expanded_gb", after) == "" {
		t.Error("a client of the server may raise the limit")
	}
}
