package upgrade

import (
	"os"
	"strings"
	"testing"

	"carillon/run"
)

// Earlier programs detected Windows-1252, and kept the carriage returns of a plain text.
func TestRunsWithADetectedEncodingContinue(t *testing.T) {
	t.Parallel()

	for _, tt := range []struct {
		name, dir string
		args      []string
		lost      string
	}{
		{name: "same command", dir: "table", args: []string{"table.yaml", "--out", "table"}},
		{name: "with the key", dir: "table", args: []string{"table.yaml", "--out", "table", "--set", "datasets.0.encoding=windows-1252"}},
		{name: "by directory", dir: "text", args: []string{"text"}},
		{name: "without its tokens", dir: "text", args: []string{"text"}, lost: run.DataFile},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()

			p := unpack(t, "23b6b415", "encodings")
			if tt.lost != "" {
				if err := os.Remove(p.path(tt.dir + "/" + tt.lost)); err != nil {
					t.Fatal(err)
				}
			}

			before := p.openRun(tt.dir)
			_, stderr := p.run(resuming(append([]string{"train"}, tt.args...)...)...)
			if strings.Contains(stderr, "is lost") != (tt.lost != "") {
				t.Errorf("with %q lost, it says %s", tt.lost, stderr)
			}

			r := p.openRun(tt.dir)
			if r.Steps != 120 || r.Identity != before.Identity || r.ExamplesSHA256 != before.ExamplesSHA256 {
				t.Errorf("%d steps of job %s on %s, want 120 of %s on %s",
					r.Steps, r.Identity, r.ExamplesSHA256, before.Identity, before.ExamplesSHA256)
			}
			if r.Scores == nil || r.NotEvaluated != "" {
				t.Errorf("not evaluated: %s", r.NotEvaluated)
			}

			p.run(onGo("eval", tt.dir)...)

			page := string(p.read(tt.dir + "/" + r.Files.Report))
			if tt.dir == "table" && !strings.Contains(page, "café") {
				t.Error("the report has no sample with café")
			}
			if tt.dir == "text" && len(r.Forgetting) != 1 {
				t.Errorf("forgetting %v, want that on watched.txt", r.Forgetting)
			}
		})
	}
}

func TestNewRunNeedsTheEncoding(t *testing.T) {
	t.Parallel()
	p := unpack(t, "23b6b415", "encodings")

	_, stderr, err := p.try(onGo("train", "table.yaml", "--out", "new")...)
	if err == nil || !strings.Contains(stderr, "table.csv:2: not UTF-8") || !strings.Contains(stderr, "datasets.0.encoding=windows-1252") {
		t.Errorf("error %v, with %q; want the line and the flag", err, stderr)
	}
}
