package job

import (
	"strings"
)

// The values of watch that are not files.
const (
	WatchNone    = "none"
	WatchGeneral = "general" // the built-in English sample
)

// Watched returns the files that forgetting is measured on; WatchGeneral may be among them. The task must be known.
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

// By default, an adapter's forgetting is measured at curvePoints steps, if the job has at least curveSteps.
const (
	curvePoints = 4
	curveSteps  = 40
)

// WatchesState reports whether forgetting is measured after an intermediate step. steps is the job's total.
func (s Spec) WatchesState(step, steps uint64) bool {
	if step == 0 || step >= steps {
		return false
	}

	points := uint64(s.WatchPoints)
	if points == 0 && steps >= curveSteps && !s.ExportsFullModel() {
		points = curvePoints
	}

	reachesNextPoint := step*points/steps > (step-1)*points/steps
	return reachesNextPoint && len(s.Watched()) > 0
}
