package upgrade

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"carillon/internal/testtool"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/objstore"
	"carillon/objstore/open"
	"carillon/objstore/s3/s3test"
	"carillon/run"
	"carillon/study/reproduce"
	"carillon/train"
)

// onGo adds the flags of a command that runs a model.
func onGo(args ...string) []string { return append(args, "--backend", "go", "--offline") }

// resuming adds the flags of a command that continues a stored job.
func resuming(args ...string) []string {
	// The stores were written on x86-64, and the Go backend has other bits elsewhere.
	if runtime.GOARCH != "amd64" {
		args = append(args, "--set", "mixed=true")
	}
	return onGo(append(args, "--resume")...)
}

// eachProject runs a test on the runs of each commit.
func eachProject(t *testing.T, test func(*testing.T, *project)) {
	t.Parallel()

	for _, commit := range commits(t, "runs") {
		t.Run(commit, func(t *testing.T) {
			t.Parallel()
			test(t, unpack(t, commit, "runs"))
		})
	}
}

func (p *project) openRun(name string) *run.Run {
	p.t.Helper()

	r, err := run.Open(p.path(name))
	if err != nil {
		p.t.Fatal(err)
	}
	return r
}

func (p *project) curve(name string) []train.Metrics {
	p.t.Helper()

	steps, err := train.ReadMetrics(p.path(name))
	if err != nil {
		p.t.Fatal(err)
	}
	return steps
}

func (p *project) read(name string) []byte {
	p.t.Helper()

	content, err := os.ReadFile(p.path(name))
	if err != nil {
		p.t.Fatal(err)
	}
	return content
}

// hashFiles returns the hash of each file in some of the project's directories.
func (p *project) hashFiles(dirs ...string) map[string][32]byte {
	p.t.Helper()

	hashes := map[string][32]byte{}
	for _, dir := range dirs {
		err := filepath.WalkDir(p.path(dir), func(path string, entry fs.DirEntry, err error) error {
			if err != nil || entry.IsDir() {
				return err
			}

			content, err := os.ReadFile(path)
			hashes[path] = sha256.Sum256(content)
			return err
		})
		if err != nil {
			p.t.Fatal(err)
		}
	}
	return hashes
}

// needsUpgrade reports whether today's program computes other bits than the one that has written a run.
func needsUpgrade(t *testing.T, r *run.Run) bool {
	spec, err := r.UpgradedSpec()
	if err != nil {
		t.Fatal(err)
	}
	return spec.IsUpgraded()
}

func TestReadingChangesNothing(t *testing.T) {
	eachProject(t, func(t *testing.T, p *project) {
		stored := []string{"finished", "merged", "classifier", "lora", "full", "bucket", "sweep"}
		before := p.hashFiles(stored...)

		commands := []struct {
			args []string
			want string
		}{
			{[]string{"inspect", "finished"}, p.openRun("finished").Digest[:16]},
			{[]string{"inspect", "lora"}, "the run was stopped"},
			{[]string{"inspect", "merged"}, "sha256"},
			{[]string{"checkpoints", "list", "lora"}, "newest"},
			{[]string{"checkpoints", "check", "lora"}, "all complete"},
			{[]string{"checkpoints", "check", "full"}, "all complete"},
			{onGo("verify", "finished"), "finished is verified"},
			{onGo("verify", "merged"), "merged is verified"},
			{onGo("verify", "classifier"), "classifier is verified"},
			{onGo("predict", "classifier", "the bell 1 rings 7 times"), "odd"},
			{onGo("eval", "finished"), "20 examples"},
			{[]string{"export", "full", "--out", "full-model"}, "sha256"},

			// The checkpoint gives the weights that the earlier program has exported from it.
			{[]string{"export", "finished", "--out", "again"}, p.openRun("finished").AdapterSHA256},
		}
		for _, c := range commands {
			if stdout, _ := p.run(c.args...); !strings.Contains(stdout, c.want) {
				t.Errorf("carillon %q lacks %q:\n%s", c.args, c.want, stdout)
			}
		}

		if !maps.Equal(before, p.hashFiles(stored...)) {
			t.Error("a command that only reads has changed a stored file")
		}
	})
}

// checkContinues resumes a stopped run, and compares it with the same job as the earlier program has trained it without a stop.
func checkContinues(t *testing.T, p *project, name string, flags ...string) {
	stopped := p.openRun(name)
	isUpgrade := needsUpgrade(t, stopped)
	earlierSteps := p.curve(name + "/metrics.jsonl")[:stopped.Steps]

	_, messages := p.run(resuming(append([]string{"train", name}, flags...)...)...)
	if says := strings.Contains(messages, "the job began under carillon "+stopped.FirstProgram()); says != isUpgrade {
		t.Errorf("the bits may have changed: %v, but the messages are:\n%s", isUpgrade, messages)
	}

	r := p.openRun(name)
	if r.Identity != stopped.Identity || r.Export == "" || r.Scores == nil || r.NotEvaluated != "" || r.Forgetting == nil {
		t.Errorf("the run has identity %s (was %s), export %q, scores %v (%s) and forgetting %v",
			r.Identity, stopped.Identity, r.Export, r.Scores, r.NotEvaluated, r.Forgetting)
	}

	var wantForks []run.Fork
	if isUpgrade {
		wantForks = []run.Fork{{Step: stopped.Steps, FromProgram: stopped.FirstProgram(), ToProgram: r.Origin.Programs[1]}}
	}
	isSameFork := func(a, b run.Fork) bool {
		return a.Step == b.Step && a.FromProgram == b.FromProgram && a.ToProgram == b.ToProgram
	}
	if !slices.EqualFunc(r.Lineage.Forks, wantForks, isSameFork) {
		t.Errorf("the lineage is %+v, want %+v", r.Lineage.Forks, wantForks)
	}

	before, _ := recipe.DecodeSpec(stopped.Origin.Spec)
	after, _ := recipe.DecodeSpec(r.Origin.Spec)
	if diff := recipe.Differences(after, before); diff != nil {
		t.Errorf("the settings have changed: %q", diff)
	}

	checkCurve(t, p.curve(name+"/metrics.jsonl"), earlierSteps, p.curve("curves/"+name+".jsonl"), !isUpgrade && runtime.GOARCH == "amd64")
	p.run(append([]string{"checkpoints", "check", name}, flags...)...)
}

// checkCurve checks that a curve begins with the earlier steps, and follows the uninterrupted one. Equal numbers of tokens show the
// same place in the data.
func checkCurve(t *testing.T, got, earlier, uninterrupted []train.Metrics, hasSameBits bool) {
	const tolerance = 0.001

	if len(got) != len(uninterrupted) {
		t.Fatalf("the run has %d steps, want %d", len(got), len(uninterrupted))
	}

	for i, want := range uninterrupted {
		m := got[i]
		hasDigest := hasSameBits || i < len(earlier)
		isClose := math.Abs(m.Loss-want.Loss) < tolerance && m.Tokens == want.Tokens && m.LearningRate == want.LearningRate
		if !isClose || (hasDigest && m.Digest != want.Digest) {
			t.Fatalf("after a stop at step %d, a step is\n%+v, and without the stop\n%+v", len(earlier), m, want)
		}
	}
}

func TestAStoppedRunContinues(t *testing.T) {
	eachProject(t, func(t *testing.T, p *project) {
		stopped := p.openRun("lora")
		isUpgrade := needsUpgrade(t, stopped)

		// A kill leaves the lines of steps that were not saved.
		lines := slices.Collect(bytes.Lines(p.read("curves/lora.jsonl")))
		if err := os.WriteFile(p.path("lora/metrics.jsonl"), slices.Concat(lines[:stopped.Steps+5]...), 0o644); err != nil {
			t.Fatal(err)
		}
		checkContinues(t, p, "lora")

		// Reproducing needs the checkpoint of the upgrade, which pruning must have kept.
		want := reproduce.Result{First: 1}
		if isUpgrade {
			want.First = stopped.Steps + 1
			want.OtherVersions = []reproduce.Steps{
				{First: 1, Last: stopped.Steps, Program: stopped.FirstProgram(), Format: identityFormat(t, stopped)},
			}
		} else if runtime.GOARCH != "amd64" {
			return
		}

		var got reproduce.Result
		stdout, _ := p.run(onGo("reproduce", "lora", "--json")...)
		if err := json.Unmarshal([]byte(stdout), &got); err != nil {
			t.Fatal(err)
		}
		if !got.Equal || got.First != want.First || got.Last != 120 || !slices.Equal(got.OtherVersions, want.OtherVersions) {
			t.Errorf("the reproduction is %+v, want %+v", got, want)
		}
	})
}

// The machine that continues has only the bucket's copy of the tokenized dataset.
func TestAStoppedRunContinuesInABucket(t *testing.T) {
	server := s3test.Start(t, false)

	for _, commit := range commits(t, "runs") {
		t.Run(commit, func(t *testing.T) {
			p := unpack(t, commit, "runs")
			address := server.Address(commit)
			copyStore(t, p.path("bucket"), address)

			for _, name := range []string{"bucket", "full/cache", "full/" + run.DataFile} {
				if err := os.RemoveAll(p.path(name)); err != nil {
					t.Fatal(err)
				}
			}

			// Pruning must know that the job needs its tokenized dataset.
			p.run("store", "prune", address)
			checkContinues(t, p, "full", "--store", address)
		})
	}
}

func copyStore(t *testing.T, fromAddress, toAddress string) {
	ctx := t.Context()
	from, err := open.Interactive(ctx, fromAddress)
	if err != nil {
		t.Fatal(err)
	}
	to, err := open.Interactive(ctx, toAddress)
	if err != nil {
		t.Fatal(err)
	}

	err = from.List(ctx, "", func(key string) error {
		content, _, err := objstore.ReadAll(ctx, from, key)
		if err != nil {
			return err
		}
		return objstore.PutOnce(ctx, to, key, content)
	})
	if err != nil {
		t.Fatal(err)
	}
}

// The user's own recipe has none of the defaults that the earlier program has chosen.
func TestARunContinuesFromItsRecipeAndAfterAKill(t *testing.T) {
	testtool.Long(t)

	eachProject(t, func(t *testing.T, p *project) {
		stopped := p.openRun("lora")
		earlierSteps := p.curve("lora/metrics.jsonl")
		args := resuming("train", "lora.yaml", "--out", "lora")

		// The first attempt is killed as soon as it has rewritten the run's files.
		first := p.command(args...)
		if err := first.Start(); err != nil {
			t.Fatal(err)
		}
		testtool.Until(t, "the run to begin", func() bool { return p.openRun("lora").State == job.Running })
		_ = first.Process.Kill()
		_ = first.Wait()

		testtool.Until(t, "the run to end", func() bool {
			_, messages, err := p.try(args...)
			if err != nil && !strings.Contains(messages, "another carillon is running") {
				t.Fatalf("%v\n%s", err, messages)
			}
			return err == nil
		})

		checkCurve(t, p.curve("lora/metrics.jsonl"), earlierSteps, p.curve("curves/lora.jsonl"), false)
		if forks := p.openRun("lora").Lineage.Forks; needsUpgrade(t, stopped) && (len(forks) != 1 || forks[0].Step != stopped.Steps) {
			t.Errorf("the lineage is %+v, want one upgrade after step %d", forks, stopped.Steps)
		}
	})
}

// A machine that replaces a lost one has only the recipe, the data and the store.
func TestAJobContinuesWithoutItsRun(t *testing.T) {
	eachProject(t, func(t *testing.T, p *project) {
		isUpgrade := needsUpgrade(t, p.openRun("full"))
		p.run(resuming("train", "full.yaml", "--store", "bucket", "--out", "elsewhere")...)

		r := p.openRun("elsewhere")
		if r.NotEvaluated != "" || r.Scores == nil || r.Forgetting == nil {
			t.Errorf("the run has the scores %v (%s) and forgetting %v", r.Scores, r.NotEvaluated, r.Forgetting)
		}
		if forks := r.Lineage.Forks; isUpgrade && (len(forks) != 1 || forks[0].FromProgram != "") {
			t.Errorf("the lineage is %+v, want one upgrade from an unknown version", forks)
		}

		// Other records are still noticed.
		edited := bytes.Replace(p.read("data.jsonl"), []byte("bell"), []byte("ball"), 1)
		if err := os.WriteFile(p.path("data.jsonl"), edited, 0o644); err != nil {
			t.Fatal(err)
		}
		p.run(resuming("train", "full.yaml", "--store", "bucket", "--out", "edited")...)
		if why := p.openRun("edited").NotEvaluated; !strings.Contains(why, "the data has changed") {
			t.Errorf("with edited data, the run is not evaluated because %q", why)
		}
	})
}

func TestAnEarlierRunIsForked(t *testing.T) {
	testtool.Long(t)

	eachProject(t, func(t *testing.T, p *project) {
		parent := p.openRun("lora")
		_, said := p.run(onGo("train", "lora", "--fork", fmt.Sprint(parent.Steps), "--out", "fork")...)

		// A parent without a layout had padded lanes.
		wantChange := "no change"
		if before, _ := recipe.DecodeSpec(parent.Origin.Spec); before.Layout.IsZero() {
			wantChange = "other padding"
		}
		if strings.Contains(said, "other lanes and other bits") != (wantChange == "other padding") {
			t.Errorf("the fork has %s, and says:\n%s", wantChange, said)
		}

		// A fork without a change is the same job, so its examples continue in their order.
		checkCurve(t, p.curve("fork/metrics.jsonl"), p.curve("lora/metrics.jsonl"), p.curve("curves/lora.jsonl"), false)

		fork := p.openRun("fork")
		spec, _ := recipe.DecodeSpec(fork.Origin.Spec)
		if change := fork.Lineage.Forks[0].Describe(); change != wantChange || !spec.Fork.InheritsBest() {
			t.Errorf("the fork has %s, and the parent's best checkpoint counts: %v", change, spec.Fork.InheritsBest())
		}

		if needsUpgrade(t, parent) {
			stdout, _ := p.run(onGo("reproduce", "fork", "--steps", fmt.Sprint("1..", 5))...)
			beginsAtFork := strings.Contains(stdout, fmt.Sprintf("equal: steps %d to", parent.Steps+1))
			if !beginsAtFork || !strings.Contains(stdout, parent.FirstProgram()) {
				t.Errorf("the reproduction does not begin at the fork, or does not name the parent's program:\n%s", stdout)
			}
		}
	})
}

func TestARunWithoutItsSplitIsNotForkedOnAFileThatHasGrown(t *testing.T) {
	eachProject(t, func(t *testing.T, p *project) {
		parent := p.openRun("lora")
		if err := os.RemoveAll(parent.Path(run.SplitFile)); err != nil {
			t.Fatal(err)
		}

		records := p.read("data.jsonl")
		grown := slices.Concat(records, bytes.ReplaceAll(records, []byte("bell"), []byte("ball")))
		if err := os.WriteFile(p.path("data.jsonl"), grown, 0o644); err != nil {
			t.Fatal(err)
		}

		_, stderr, err := p.try(onGo("train", "lora", "--fork", fmt.Sprint(parent.Steps), "--out", "fork")...)
		if err == nil || !strings.Contains(stderr, "has no split.bin, and its data now gives other examples") {
			t.Errorf("got %v: %s", err, stderr)
		}
	})
}

func TestReproducingAnEarlierRunNamesItsProgram(t *testing.T) {
	eachProject(t, func(t *testing.T, p *project) {
		r := p.openRun("finished")
		stdout, _, err := p.try(onGo("reproduce", "finished")...)

		switch {
		case needsUpgrade(t, r):
			if err == nil || !strings.Contains(stdout, "only carillon "+r.FirstProgram()+" can repeat the steps 1 to 12") {
				t.Errorf("%v:\n%s", err, stdout)
			}
		case runtime.GOARCH == "amd64":
			if err != nil || !strings.Contains(stdout, r.AdapterSHA256) {
				t.Errorf("the bits have changed without a new recipe.IdentityFormat: %v\n%s", err, stdout)
			}
		}
	})
}

func TestAStoppedSweepContinues(t *testing.T) {
	testtool.Long(t)

	eachProject(t, func(t *testing.T, p *project) {
		begun, _ := recipe.DecodeSpec(p.openRun("sweep/trial-01").Origin.Spec)
		args := []string{"sweep", "lora.yaml", "--set", "max_steps=24", "--try", "learning_rate=1e-4,1e-3,1e-2,3e-2", "--out", "sweep"}

		stdout, _ := p.run(onGo(append(args, "--resume")...)...)
		if !strings.Contains(stdout, "The winner is learning_rate=3e-2") {
			t.Errorf("the sweep has another result:\n%s", stdout)
		}

		// A trial that today's program begins differs from the earlier ones only in what the sweep varies.
		winner, _ := recipe.DecodeSpec(p.openRun("sweep/trial-04").Origin.Spec)
		if changes := recipe.Changes(begun, winner); len(changes) != 1 || changes[0].Key != "learning_rate" {
			t.Errorf("the trials differ in %+v", changes)
		}
	})
}
