package job

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// This file has the rules of the keys that measure forgetting, and guard against it.

// The values of watch that are not files.
const (
	WatchNone    = "none"
	WatchGeneral = "general" // the sample that the program has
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

// TokensToWatch returns watch_tokens, or its default.
func (s Evaluation) TokensToWatch() int { return cmp.Or(s.WatchTokens, 4096) }

// ForgettingLimit returns watch_limit, or its default.
func (s Evaluation) ForgettingLimit() float64 { return cmp.Or(s.WatchLimit, 0.1) }

// GeneralTexts returns kl_texts, or its default.
func (s Objective) GeneralTexts() int { return cmp.Or(s.KLTexts, 64) }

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

// checkWatch checks the keys that measure forgetting.
func (s Spec) checkWatch() *keyError {
	switch files := s.Watched(); {
	case slices.Contains(files, "") || slices.Contains(files, WatchNone):
		return &keyError{"watch", fmt.Sprintf("%q; expected files or %s, joined by commas, or only %s", s.Watch, WatchGeneral, WatchNone)}
	case len(files) > 0 && s.ReinitWeights:
		return &keyError{"watch", s.Watch + " with reinit_weights; random weights have nothing to forget"}
	case slices.Contains(files, WatchGeneral) && !s.TaskType.PredictsTokens():
		return &keyError{
			"watch", fmt.Sprintf("%s with task_type %s; the general sample has no labels, expected a file with labels",
				WatchGeneral, s.TaskType),
		}
	}
	return nil
}

// checkKL checks the keys of the KL term.
func (s Spec) checkKL() *keyError {
	switch {
	case s.KLWeight == 0 && s.KLTexts > 0:
		return &keyError{"kl_texts", fmt.Sprintf("%d without the KL term; set kl_weight too", s.KLTexts)}
	case s.KLWeight == 0:
		return nil
	case s.ReinitWeights:
		return &keyError{"kl_weight", fmt.Sprintf("%v with reinit_weights; random weights have nothing to forget", s.KLWeight)}
	}
	return nil
}
