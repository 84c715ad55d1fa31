package sim

import (
	"cmp"
	"encoding/json"
	"flag"
	"math"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"
)

// These tests measure goodput for docs/results.md. Goodput is the time spent on the lanes of steps that
// were kept, divided by the total time of all machines.

var (
	spotTraces = flag.String("traces", "", "a pattern of preemption traces in SkyPilot's format, for make bench SUITE=goodput")
	traceHours = flag.Int("hours", 4, "how many hours of each trace are simulated")
)

func needsTraces(t *testing.T) {
	if *spotTraces == "" {
		t.Skip("a measurement: run make bench SUITE=goodput")
	}
}

// trace records how many machines a cloud has granted in each interval.
type trace struct {
	interval time.Duration
	machines []int
}

func readTrace(t *testing.T, path string) trace {
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}

	var file struct {
		Metadata struct {
			GapSeconds int `json:"gap_seconds"`
		} `json:"metadata"`
		Data []int `json:"data"`
	}
	if err := json.Unmarshal(text, &file); err != nil {
		t.Fatalf("%s: %v", path, err)
	}

	tr := trace{interval: time.Duration(file.Metadata.GapSeconds) * time.Second, machines: file.Data}
	if tr.interval < spotNotice || tr.paid() == 0 {
		t.Fatalf("%s: expected some machines, at intervals of at least %v", path, spotNotice)
	}
	return tr
}

// paid returns the total machine time of the trace.
func (tr trace) paid() (sum time.Duration) {
	for _, n := range tr.machines {
		sum += time.Duration(n) * tr.interval
	}
	return sum
}

// preemptions returns how many machines are taken away.
func (tr trace) preemptions() (sum int) {
	for i, n := range tr.machines[1:] {
		sum += max(0, tr.machines[i]-n)
	}
	return sum
}

// windows returns two windows of the given length. The typical window is nearest to the trace's average in
// preemptions and paid time. The busiest window has the most preemptions.
func (tr trace) windows(length time.Duration) (typical, busiest trace) {
	n := min(int(length/tr.interval), len(tr.machines))
	var all []trace
	for from := range len(tr.machines) - n + 1 {
		all = append(all, trace{interval: tr.interval, machines: tr.machines[from : from+n]})
	}

	share := float64(n) / float64(len(tr.machines))
	meanPreemptions := share * float64(max(1, tr.preemptions()))
	meanPaid := share * float64(tr.paid())
	distance := func(w trace) float64 {
		return math.Abs(float64(w.preemptions())/meanPreemptions-1) + math.Abs(float64(w.paid())/meanPaid-1)
	}

	typical = slices.MinFunc(all, func(a, b trace) int { return cmp.Compare(distance(a), distance(b)) })
	busiest = slices.MaxFunc(all, func(a, b trace) int { return cmp.Compare(a.preemptions(), b.preemptions()) })
	return typical, busiest
}

// spotNotice is how long AWS warns before it takes a spot machine away.
const spotNotice = 2 * time.Minute

// goodput returns the percentage of the paid machine time that the lanes of the steps account for.
func (j scaledJob) goodput(steps uint64, paid time.Duration) float64 {
	return 100 * float64(steps) * float64(j.lanes) * float64(j.laneTime) / float64(paid)
}

// replay returns the steps that the job has kept at the end of a trace. The oldest machines are taken first.
func (j scaledJob) replay(t *testing.T, tr trace) (kept uint64) {
	j.simulate(t, func(w *world) {
		for _, n := range tr.machines {
			live := w.liveMachines()
			for _, m := range live[:max(0, len(live)-n)] {
				m.notice(spotNotice)
			}
			sleep(w.ctx, spotNotice)

			w.addMachines(max(0, n-len(live)), oneDevice)
			sleep(w.ctx, tr.interval-spotNotice)
		}
		sleep(w.ctx, spotNotice)

		kept = max(w.step(), w.bucket.latest("a").Step)
	})
	return kept
}

// withRestarts returns the steps that a baseline trainer would keep. That trainer ignores notices, and restarts
// from its last checkpoint when it loses a machine. It also restarts to add a machine, but saves first. A restart
// costs only the time to read the state, and saving is free.
func (j scaledJob) withRestarts(tr trace) (kept uint64) {
	var readyAt []time.Duration // when each machine can train, oldest machine first
	var stepBegan, savedAt time.Duration
	var saved uint64
	members := 0

	for now := time.Duration(0); int(now/tr.interval) < len(tr.machines); now += time.Second {
		n := tr.machines[now/tr.interval]
		restarts := n < len(readyAt)
		if restarts {
			readyAt = readyAt[len(readyAt)-n:]
			kept = saved
		}
		for len(readyAt) < n {
			readyAt = append(readyAt, now+j.startup)
		}

		ready, _ := slices.BinarySearch(readyAt, now+1)
		if restarts || ready != members {
			members = ready
			saved = kept
			stepBegan = now
			if kept > 0 {
				stepBegan += j.stateTime()
			}
			savedAt = stepBegan
		}
		if members == 0 {
			continue
		}

		stepTime := time.Duration((j.lanes+members-1)/members) * j.laneTime
		if now >= stepBegan+stepTime {
			kept++
			stepBegan += stepTime
		}
		if now >= savedAt+saveInterval {
			saved = kept
			savedAt = now
		}
	}
	return kept
}

func TestGoodputOnSpotTraces(t *testing.T) {
	needsTraces(t)

	paths, _ := filepath.Glob(*spotTraces)
	if len(paths) == 0 {
		t.Fatalf("no file matches %s", *spotTraces)
	}

	j := onA10G(1)
	j.startup = 5 * time.Minute

	for _, path := range paths {
		measure := func(name string, tr trace) {
			t.Run(filepath.Base(path)+" "+name, func(t *testing.T) {
				t.Logf("%.1f machine hours, %d preemptions: goodput %.1f %%; with restarts %.1f %%",
					tr.paid().Hours(), tr.preemptions(), j.goodput(j.replay(t, tr), tr.paid()), j.goodput(j.withRestarts(tr), tr.paid()))
			})
		}

		typical, busiest := readTrace(t, path).windows(time.Duration(*traceHours) * time.Hour)
		measure("typical", typical)
		measure("busiest", busiest)
	}
}

// This is the test that torchft has published: 30 machines train a billion parameters in steps of 11 s, and one is killed every minute.
func TestGoodputWithAKillEveryMinute(t *testing.T) {
	needsTraces(t)

	const machines, kills = 30, 10
	for _, lanes := range []int{30, 240} {
		j := scaledJob{
			scale:    scale{parameters: 1e9, rate: tenGbit},
			lanes:    lanes,
			laneTime: 11 * time.Second * machines / time.Duration(lanes),
			startup:  15 * time.Second,
			nodes:    machines,
		}

		j.simulate(t, func(w *world) {
			all := w.addMachines(machines, oneDevice)
			w.awaitStep(1)

			for i := range kills {
				all[7*i%machines].node().kill()
				sleep(w.ctx, time.Minute)
			}

			steps := w.step() - 1
			t.Logf("%d lanes: %d steps, goodput %.1f %%", lanes, steps, j.goodput(steps, machines*kills*time.Minute))
		})
	}
}
