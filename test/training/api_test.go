package training

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"carillon"
	"carillon/internal/testtool"
)

// The program of docs/reference/api.md is built in a module of its own, as the page says, and trains a small model.
func TestProgramInAnotherModule(t *testing.T) {
	testtool.Long(t)
	t.Parallel()

	_, text, _ := strings.Cut(string(must(os.ReadFile("../../docs/reference/api.md"))), "```go\n")
	text, _, _ = strings.Cut(text, "```")
	dir := t.TempDir()
	base := classes.recipe(t, "unused").Spec().BaseModel
	must(0, os.WriteFile(filepath.Join(dir, "main.go"), []byte(text), 0o644))

	for _, args := range [][]string{{"mod", "init", "mails"}, {"work", "init", ".", must(filepath.Abs("../.."))}, {"build"}} {
		cmd := testtool.Command(t, "go", args...)
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("go %s: %v\n%s", args[0], err, out)
		}
	}

	cmd := testtool.Command(t, filepath.Join(dir, "mails"), "base_model="+base, "max_steps=2", "output_dir="+filepath.Join(dir, "run"))
	cmd.Dir = "../.."
	cmd.Env = append(os.Environ(), "HF_HUB_OFFLINE=1")
	out, err := cmd.CombinedOutput()
	const want = `^sha256 [0-9a-f]{64}, validation accuracy 0\.\d+\naccuracy [01]\.\d+ on 750 mails\nclass: \w+\n$`
	if !regexp.MustCompile(want).Match(out) {
		t.Errorf("%v, it printed:\n%s\nwant only %s", err, out, want)
	}
}

func TestOnlyItsOptionTurnsTheBaselinesOff(t *testing.T) {
	t.Parallel()

	for _, off := range []bool{false, true} {
		var result *carillon.Result
		o := carillon.TrainOptions{NoBaselines: off, NoDiagnostics: true, OnResult: func(r *carillon.Result) { result = r }}

		p, _ := planAndNotes(t, answers.recipe(t, answers.file(t, 100, 4, ""), "max_steps=1"))
		r := must(carillon.Train(testtool.Context(t), env, p, o))
		if result == nil || (r.BaseScores == nil) != off {
			t.Errorf("NoBaselines %t: the result is %v, and the base model's scores are %v", off, result, r.BaseScores)
		}
	}
}
