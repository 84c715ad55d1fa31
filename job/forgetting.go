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

// The default of watch_points: an adapter's curve has curvePoints, if the job has curveSteps.
const curvePoints, curveSteps = 4, 40

// WatchesState reports whether forgetting is measured after a step that is not the last of all steps.
func (s Spec) WatchesState(step, steps uint64) bool {
	points := uint64(s.WatchPoints)
	if points == 0 && steps >= curveSteps && !s.ExportsFullModel() {
		points = curvePoints
	}
	return step > 0 && step < steps && step*points/steps > (step-1)*points/steps && len(s.Watched()) > 0
}
