package job

import (
	"strings"
)

// The recipe key watch accepts these values besides file names.
const (
	WatchNone    = "none"
	WatchGeneral = "general" // the built-in English sample
)

// Watched returns the files that forgetting is measured on; WatchGeneral may be among them. The default depends on
// TaskType, which must already be set.
func (s Spec) Watched() (files []string) {
	switch {
	case s.Watch == "" && s.TaskType.Generates() && !s.ReinitWeights:
		return []string{WatchGeneral}
	case s.Watch == "" || s.Watch == WatchNone:
		return nil
	}

	for file := range strings.SplitSeq(s.Watch, ",") {
		files = append(files, strings.TrimSpace(file))
	}
	return files
}

// StartsUnchanged reports whether the model at step 0 computes the same as the model that the job starts from. The untrained
// parameters of a method such as prompt tuning already change the output.
func (s Tuning) StartsUnchanged() bool {
	return s.InitFrom != "" || !MethodNamed(s.Method).ChangesOutput
}

// NodesWatch reports whether the nodes measure forgetting, in each evaluation. They compute only the job's own loss, and compare it
// with that of step 0. For other jobs, the submitting machine measures some checkpoints after training.
func (s Spec) NodesWatch() bool {
	return s.TaskType.Generates() && !s.TaskType.HasGroups() && s.StartsUnchanged()
}

// By default, an adapter's forgetting is measured defaultWatchPoints times, if the job runs for at least
// minStepsForCurve steps.
const (
	defaultWatchPoints = 4
	minStepsForCurve   = 40
)

// WatchesState reports whether the submitting machine measures forgetting on the checkpoint of a step. The measurements are spread
// evenly: with 4 watch points and 100 steps in total, it is true for 25, 50 and 75. It is always false for step 0
// and for the last step.
func (s Spec) WatchesState(step, steps uint64) bool {
	if step == 0 || step >= steps || s.NodesWatch() {
		return false
	}

	points := uint64(s.WatchPoints)
	if points == 0 && steps >= minStepsForCurve && !s.ExportsFullModel() {
		points = defaultWatchPoints
	}

	reachesNextPoint := step*points/steps > (step-1)*points/steps
	return reachesNextPoint && len(s.Watched()) > 0
}
