package cluster

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"carillon/run"
)

// This file tests carillon launch from a laptop to hosts that come and go.

// These are parts of what launch prints.
const (
	showsAStep   = "/1000000  loss"
	repeatsSteps = "will be repeated"
)

func TestLaunchOutlivesItsLaptop(t *testing.T) {
	r := rent(t, "h1", "h2")
	outage := 40 * time.Second // longer than any timeout that decides about coordinators
	if *minio != "" {
		outage = 5 * time.Minute
	}

	r.launch(endless, "--set=min_nodes=2")
	before := r.awaitStepOn(2)

	laptop := r.hosts["laptop"]
	r.connect("laptop", link{cut: true})
	for end := time.Now().Add(outage); time.Now().Before(end); {
		r.awaitStepOn(2)
	}
	if err := laptop.net.renumber(laptop, 100); err != nil {
		t.Fatal(err)
	}
	r.connect("laptop", link{})
	r.awaitSaying("the coordinators answer again")

	after := r.awaitStepOn(2)
	if r.hasSaid(repeatsSteps) || r.hasSaid("roster 1.2") || strings.Count(r.job.text(), "starting a coordinator") != 1 {
		t.Error("the outage has disturbed the job")
	}
	t.Logf("the laptop was offline for %v; the job went from step %d to step %d in one roster", outage, before, after)

	// The terminal is closed.
	r.job.signal(syscall.SIGHUP)
	r.awaitExit(3)

	r.launch(endless, "--set=min_nodes=2")
	r.awaitExit(1)
	r.awaitSaying("was already launched")

	recipe := r.readRecipe()
	r.launch(endless, "--set=min_nodes=2", "--resume", "--lr=0.5")
	r.awaitExit(1)
	if !r.hasSaid("learning_rate is 0.5 here") || r.readRecipe() != recipe {
		t.Error("a refused command has not named the key, or has changed the run's recipe")
	}

	r.launch(endless, "--set=min_nodes=2", "--resume")
	r.awaitSaying("attaching to the job")
	r.awaitSaying(showsAStep)
	if r.hasSaid("starting a coordinator") {
		t.Error("attaching has replaced the coordinator")
	}

	steps := r.stop()
	if got := len(r.metrics(run.Run{Dir: r.path("out")})); uint64(got) != steps {
		t.Errorf("the run has the metrics of %d of %d steps", got, steps)
	}
}

func (r *rental) readRecipe() string {
	files, _ := filepath.Glob(r.path("out", "*.yaml"))
	if len(files) != 1 {
		r.t.Fatalf("the run has the recipes %v", files)
	}

	text, err := os.ReadFile(files[0])
	if err != nil {
		r.t.Fatal(err)
	}
	return string(text)
}

// hasJobEnded reports whether a host has heard of the job's end.
func (r *rental) hasJobEnded(name string) bool {
	files, _ := filepath.Glob(r.path(name, "tmp", "*", "status"))
	return slices.ContainsFunc(files, func(file string) bool {
		text, _ := os.ReadFile(file)
		return strings.Contains(string(text), "has_job_ended")
	})
}

// The cluster of the first job still waits for its cleanup, and holds the ports.
func TestTheNextJobNeedNotWaitForTheCleanup(t *testing.T) {
	r := rent(t, "h1")
	r.launch(3, "--detach", "--name=first", "--out", r.path("first"))
	r.awaitExit(0)
	r.job = nil

	r.await("the end of the first job", func() bool { return r.hasJobEnded("h1") })

	r.launch(5)
	r.awaitExit(0)
	if left := r.leftovers(); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
}

func TestADetachedJobCleansUpAndLeavesItsResult(t *testing.T) {
	const steps = 30
	r := rent(t, "h1", "h2", "h3")
	r.list("h1", "h2", "h3 role=coordinator")

	r.launch(steps, "--detach", "--max-wait=1m")
	r.awaitExit(0)
	r.job = nil

	r.awaitStepOn(2)
	r.await("the hosts' cleanup", func() bool { return len(r.leftovers()) == 0 })
	for _, name := range names("h1,h2,h3") {
		r.switchOff(name)
	}

	r.launch(steps, "--resume")
	if got := len(r.metrics(r.checkResult(steps))); got != steps {
		t.Errorf("the run has the metrics of %d of %d steps", got, steps)
	}
}

func TestLaunchSurvivesTheHostOfItsCoordinator_EachCommit(t *testing.T) {
	r := rent(t, "h1", "h2")
	r.launch(endless)
	r.awaitStepOn(2)
	r.awaitSaved()

	r.switchOff("h1")
	began := time.Now()
	r.awaitStepOn(1)
	t.Logf("the next step has ended %.0f s after the first of two hosts lost power", time.Since(began).Seconds())

	r.switchOn("h1")
	r.awaitStepOn(2)
	r.finish()
}

// awaitSaved waits until the job is well past its first checkpoint.
func (r *rental) awaitSaved() {
	r.await("a checkpoint", func() bool {
		m, _ := r.lastStep()
		return m.Step > 50
	})
}

// The first host is cut off with its coordinator, and trains on alone. It returns while launch is not there to stop it.
func TestOldCoordinatorsCannotSave(t *testing.T) {
	r := rent(t, "h1", "h2")
	r.launch(endless, "--max-wait=1m")
	r.awaitStepOn(2)
	r.awaitSaved()

	r.connect("h1", link{cut: true})
	r.awaitSaying("roster 2.1")
	r.job.signal(syscall.SIGHUP)
	r.awaitExit(3)
	r.job = nil

	r.connect("h1", link{})
	r.await("the cleanup of the first host", func() bool {
		return !slices.ContainsFunc(r.leftovers(), func(what string) bool { return strings.HasPrefix(what, "h1") })
	})

	r.launch(endless, "--resume")
	r.awaitSaying("attaching to the job")
	r.awaitStepOn(2)
	r.finish()
}

func TestADepartingCoordinatorLosesNoStep(t *testing.T) {
	r := rent(t, "h1", "h2")
	r.recipe = append(r.recipe, fmt.Sprint("--set=save_steps=", endless))
	r.launch(endless)
	r.awaitStepOn(2)

	r.notify("h1")
	r.awaitSaying("starting a coordinator on h2")
	r.switchOff("h1")
	r.awaitStepOn(1)

	// The only host is exchanged in the host file.
	r.switchOn("h3")
	r.list("h3")
	r.awaitSaying("starting a coordinator on h3")
	r.awaitSaying("host h2 has left")
	r.awaitSaying("roster 3.1")

	if r.hasSaid(repeatsSteps) {
		t.Error("steps were lost")
	}
	r.finish()
}

func TestAJobMovesToAStableHostAndLeavesItAtItsNotice(t *testing.T) {
	r := rent(t, "h1", "h2")
	r.list("h1")
	r.recipe = append(r.recipe, fmt.Sprint("--set=save_steps=", endless))
	r.launch(endless)
	r.awaitStepOn(1)

	r.list("h1", "h2 role=coordinator")
	r.awaitSaying("starting a coordinator on h2")
	r.awaitSaying("roster 2.1")

	r.notify("h2")
	r.awaitSaying("roster 3.1")
	if r.hasSaid(repeatsSteps) {
		t.Error("steps were lost")
	}
	r.finish()
}

// The hosts clean up and are given back while the laptop is offline.
func TestLaunchFindsTheResultAfterAnOutage(t *testing.T) {
	const steps = 60
	r := rent(t, "h1")
	r.launch(steps)
	r.awaitStepOn(1)

	r.connect("laptop", link{cut: true})
	r.await("the job's end in the store", func() bool {
		history, _ := filepath.Glob(r.path("bucket", "team", "jobs", "*", "history", "*", "*"))
		return len(history) > 0 && r.hasJobEnded("h1")
	})
	r.switchOff("h1")

	r.connect("laptop", link{})
	r.checkResult(steps)
}

// Three coordinators and their nodes reach each other through forwarded ports.
func TestLaunchThroughMappedPorts(t *testing.T) {
	r := rent(t, "h1", "h2", "h3")

	var lines []string
	for _, name := range names("h1,h2,h3") {
		r.hosts[name].run(t, "ports-"+name, nil, nil, "ssh", "-F", r.path("ssh_config"), "-gN",
			"-L40100:127.0.0.1:7400", "-L40231:127.0.0.1:7401", "-L40017:127.0.0.1:7402", "127.0.0.1")
		lines = append(lines, fmt.Sprintf("%s address=%s ports=40100,40231,40017", name, r.hosts[name].ip))
	}
	r.list(lines...)

	r.launch(20)
	if res := r.checkResult(20); !strings.Contains(res.Rosters[0], "3 nodes") {
		t.Errorf("the rosters are %q", res.Rosters)
	}
}

func TestEachHostIsReplacedInTurn(t *testing.T) {
	r := rent(t, "h1", "h2", "h3")
	r.launch(endless)
	r.awaitStepOn(3)

	hosts := names("h1,h2,h3")
	for i, replacement := range names("h4,h5,h6") {
		if hasNotice := i != 1; hasNotice {
			r.notify(hosts[i])
			r.awaitStepOn(2)
		}
		r.switchOff(hosts[i])
		r.awaitStepOn(2)

		hosts[i] = replacement
		r.switchOn(replacement)
		r.list(hosts...)
		r.awaitStepOn(3)
	}
	r.finish()
}

func TestAVanishedHostDoesNotDelayTheEvaluation(t *testing.T) {
	const steps = 100
	r := rent(t, "h1", "h2", "h3")
	r.launch(steps)
	r.awaitStepOn(3)
	r.switchOff("h1")

	var lastStepAt time.Time
	r.await("the export, which the evaluation follows", func() bool {
		if m, at := r.lastStep(); m.Step == steps && lastStepAt.IsZero() {
			lastStepAt = at
		}
		_, err := os.Stat(r.path("out", "adapter"))
		return err == nil
	})
	if lastStepAt.IsZero() {
		t.Fatal("the last step was not seen")
	}

	t.Logf("the evaluation has begun %.1f s after the last step", time.Since(lastStepAt).Seconds())
	r.checkResult(steps)
}

func TestAHostWithAnotherKeyIsSkipped(t *testing.T) {
	r := rent(t, "h1")
	r.makeKey("stranger")
	r.boot("h2", "stranger")
	r.list("h2", "h1")

	r.launch(5)
	r.checkResult(5)
	if !r.hasSaid("host h2: ssh refuses its host key, which has changed") {
		t.Error("launch has not reported the key")
	}
	if _, err := os.Stat(r.path("h2", ".cache")); err == nil {
		t.Error("the stranger has got the program")
	}
}

func TestAttachingHandsOverFreshCredentials(t *testing.T) {
	r := rent(t, "h1", "h2")
	r.launch(endless)
	r.awaitStepOn(2)

	r.startStoreWith("rotated")
	r.awaitSaying("the job cannot save")

	// Ctrl-C waits for a checkpoint, so the user closes the terminal. Then the coordinator's host gets a notice.
	r.job.signal(syscall.SIGINT)
	r.awaitSaying("stopping")
	r.job.signal(syscall.SIGHUP)
	r.awaitExit(3)
	r.job = nil

	unsaved, _ := r.lastStep()
	r.notify("h1")
	r.await("that h1 is leaving", func() bool {
		logs, _ := filepath.Glob(r.path("h1", "tmp", "*", "log"))
		text, _ := os.ReadFile(logs[0])
		return strings.Contains(string(text), "msg=leaving")
	})

	r.launch(endless, "--resume")
	r.awaitSaying("starting a coordinator on h2")
	r.awaitSaying(showsAStep)
	if step := r.awaitStepOn(1); step <= unsaved.Step || r.hasSaid(repeatsSteps) {
		t.Errorf("the job was at step %d, and is now at step %d", unsaved.Step, step)
	}
	r.finish()
}

// Hosts are removed, added, preempted, rebooted and cut off at random, and so is the laptop.
func TestLaunchUnderRandomFaults(t *testing.T) {
	r := rent(t, "h1", "h2", "h3")
	duration := time.Duration(max(*minutes, 2) * float64(time.Minute))
	random := rand.New(rand.NewPCG(*seed, 0))

	r.launch(endless)
	r.awaitStepOn(3)

	// At most four hosts are used at once, because they share two cores.
	all := names("h1,h2,h3,h4")
	listed := names("h1,h2,h3")
	r.switchOn("h4")
	repairs := map[string]func(){} // by machine

	reboot := func(name string) func() {
		return func() {
			r.switchOff(name)
			r.switchOn(name)
		}
	}
	faults := []struct {
		name   string
		begin  func(name string)
		repair func(name string) func()
	}{
		{"loses power", r.switchOff, reboot},
		{"gets a notice", r.notify, reboot},
		{
			"is cut off", func(name string) { r.connect(name, link{cut: true}) },
			func(name string) func() { return func() { r.connect(name, link{}) } },
		},
	}

	began := time.Now()
	for time.Since(began) < duration {
		name := append(slices.Clone(all), "laptop")[random.IntN(len(all)+1)]
		what := "is repaired"

		switch draw := random.IntN(len(faults) + 1); {
		case repairs[name] != nil:
			repairs[name]()
			delete(repairs, name)
		case name == "laptop" && draw%2 == 0:
			what = "crashes"
			r.job.kill()
			r.job = nil
			repairs[name] = func() { r.resumeOnceAHostIsUp(repairs, listed) }
		case name == "laptop":
			what = "is cut off"
			r.connect(name, link{cut: true})
			repairs[name] = func() { r.connect(name, link{}) }
		case !slices.Contains(listed, name):
			what = "is added"
			listed = append(listed, name)
		case draw == len(faults) && len(listed) > 1:
			what = "is removed"
			listed = slices.DeleteFunc(listed, func(other string) bool { return other == name })
		default:
			f := faults[draw%len(faults)]
			what = f.name
			f.begin(name)
			repairs[name] = f.repair(name)
		}

		r.list(listed...)
		m, _ := r.lastStep()
		t.Logf("%3.0f s, step %d: %s %s", time.Since(began).Seconds(), m.Step, name, what)

		next := time.Now().Add(time.Duration(2+random.IntN(16)) * time.Second)
		r.await("the next fault", func() bool { return time.Now().After(next) })
	}

	for _, name := range append(all, "laptop") {
		if repair := repairs[name]; repair != nil {
			delete(repairs, name)
			repair()
		}
	}
	r.awaitStepOn(len(listed))
	r.finish()
}

// resumeOnceAHostIsUp repairs a listed host, and then attaches again. launch exits if it reaches nothing at its start.
func (r *rental) resumeOnceAHostIsUp(repairs map[string]func(), listed []string) {
	if repair := repairs[listed[0]]; repair != nil {
		repair()
		delete(repairs, listed[0])
	}

	r.launch(endless, "--resume")
	r.awaitSaying(showsAStep)
}
