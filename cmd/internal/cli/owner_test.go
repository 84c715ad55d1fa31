package cli

import (
	"os"
	"strings"
	"syscall"
	"testing"

	"carillon"
	"carillon/internal/testtool"
	"carillon/job"
)

// trainAgain runs another carillon train with r's recipe. It must succeed if wantErr is "", and otherwise be refused with that text.
func (r *training) trainAgain(wantErr, flags string) {
	r.t.Helper()
	cmd := testtool.Command(r.t, "carillon", strings.Fields("train job.yaml --backend go --answers -1 "+flags)...)
	cmd.Dir = r.Dir

	out, err := cmd.CombinedOutput()
	if (err == nil) != (wantErr == "") || !strings.Contains(string(out), wantErr) {
		r.t.Errorf("train %s has ended with %v, want the error %q:\n%s", flags, err, wantErr, out)
	}
}

func TestNewJobReplacesNoRunThatHasTrainedOrIsRunning(t *testing.T) {
	t.Parallel()
	r := newTraining(t)
	r.Args = append(r.Args, "--store", "team")
	r.start()

	// The job has no checkpoint yet.
	r.trainAgain("already holds another job with this name", "--store team --out other --set max_steps=2")
	r.trainAgain("already holds another job with this name", "--store team --out other --set max_steps=2 --resume")
	r.trainAgain("--resume takes it over", "--store team --out other")
	r.awaitSteps(3)

	// The record of a killed run has no steps.
	r.signal(syscall.SIGKILL)
	_ = r.Wait()
	before, _ := os.ReadFile(r.path("run/run.json"))

	r.trainAgain("holds another run", "--out run --set max_steps=2")
	r.trainAgain("holds another run", "--out run --set max_steps=2 --store team")
	r.trainAgain("holds another run", "--out run --set max_steps=2 --store elsewhere --resume")
	if after, _ := os.ReadFile(r.path("run/run.json")); string(after) != string(before) || r.steps() < 6 {
		t.Errorf("the run has %d steps, and its record has changed to %s", r.steps(), after)
	}

	// The run itself may start over, even with another identity.
	r.trainAgain("", "--out run --set max_steps=2 --store team --resume")
}

func TestNewJobReplacesNoRunThatAClusterMayHave(t *testing.T) {
	t.Parallel()
	r := newTraining(t)
	if err := os.Mkdir(r.path("run"), 0o755); err != nil {
		t.Fatal(err)
	}

	submitted := carillon.Run{Dir: r.path("run"), Job: "job", State: job.Running}
	submitted.Files.Recipe = "job.yaml"
	if err := submitted.Save(); err != nil {
		t.Fatal(err)
	}
	r.trainAgain("holds another run", "--out run --set max_steps=2")

	saved := "base_model: b\ndatasets: [{path: d}]\nmethod: lora\nstore: " + r.path("team")
	if err := os.WriteFile(r.path("run/job.yaml"), []byte(saved), 0o644); err != nil {
		t.Fatal(err)
	}
	r.trainAgain("holds another run", "--out run --set max_steps=2 --store "+r.path("team")+" --resume")
}
