package finish

import (
	"cmp"
	"context"
	"fmt"
	"runtime"
	"time"

	"carillon/backend"
	"carillon/job/tasks"
)

// This file limits the work that the evaluation leaves to the submitting machine, which may be a laptop.

const (
	// scoredTokens is the most tokens on which a language model's loss is measured here. For a larger validation set, the nodes' losses
	// are the scores.
	scoredTokens = 8192
	// checkedTokens is the size of the sample that then only shows that the export runs, and supplies the prompts for some answers.
	checkedTokens = 2048

	// maxDuration is how long an evaluation may take that nobody has asked for.
	maxDuration = 5 * time.Minute
)

// isRequired reports whether the whole validation set must be scored here, however long that takes: the caller has asked for it, or
// it chooses the model's threshold, which must not depend on the submitting machine.
func (e *evaluator) isRequired() bool {
	isAskedFor := e.OnResult != nil || e.SavePredictions || e.Answers > 0
	choosesThreshold := e.lacksThreshold() && e.Spec.ChoosesThreshold()
	return isAskedFor || choosesThreshold
}

// tokenLimit returns eval.Options.MaxTokens for the validation set. Only a language model is scored on a sample: the nodes have its
// whole loss, whereas other tasks have metrics that the nodes do not compute.
func (e *evaluator) tokenLimit(kept *Examples) int {
	if !e.Spec.TaskType.IsLanguageModeling() || !e.Spec.IsJudgedByLoss() || e.isRequired() || kept.validationTokens <= scoredTokens {
		return 0
	}

	if _, known := e.nodeLosses(); known && e.Spec.StartsUnchanged() {
		return checkedTokens
	}
	return scoredTokens
}

// checkAffordable returns an error if the evaluation would take too long on this machine. It loads no model.
func (e *evaluator) checkAffordable(ctx context.Context) error {
	if e.TrainedHere || e.isRequired() {
		return nil
	}

	w := e.work(ctx)
	if w.duration(runtime.GOMAXPROCS(0)) <= maxDuration {
		return nil
	}

	// Choosing a backend takes seconds, because it tests the devices.
	choice, err := backend.Choose(ctx, e.Env.BackendOptions(0))
	if err != nil {
		return err
	}
	if backend.IsDevice(choice.Kind) {
		w.tokens = 0
	}

	if d := w.duration(runtime.GOMAXPROCS(0)); d > maxDuration {
		return fmt.Errorf("that would take about %.0f minutes on this machine, so use one with a GPU, or more cores", d.Minutes())
	}
	return nil
}

// work is what an evaluation costs.
type work struct {
	parameters int
	tokens     int   // tokens that go through the model, or its base
	download   int64 // bytes of the base model that this machine lacks
}

// duration estimates the time of the work on a number of CPU cores. It only needs to tell minutes from hours.
func (w work) duration(cores int) time.Duration {
	const (
		flopsPerCore      = 60e9 // as for SmolLM2-135M on an AMD EPYC
		bytesPerSecond    = 12e6 // 100 Mbit/s
		flopsPerParameter = 2
	)

	computing := flopsPerParameter * float64(w.parameters) * float64(w.tokens) / (flopsPerCore * float64(cores))
	downloading := float64(w.download) / bytesPerSecond
	return time.Duration((computing + downloading) * float64(time.Second))
}

// work estimates what the evaluation will compute.
func (e *evaluator) work(ctx context.Context) work {
	// A generated token reads all weights for few rows, so it takes as long as several tokens of a prompt.
	const generatedToken = 8

	w := work{parameters: e.Base.Total, download: e.MissingBytes}
	if e.measuresForgetting() && e.Run.Forgetting == nil {
		w.tokens += 2 * e.Spec.WatchTokens * len(e.Files.watched)
	}

	kept, err := e.Examples(ctx)
	if err != nil || kept.validation == nil {
		return w
	}

	tokens := kept.validationTokens
	if limit := e.tokenLimit(kept); limit > 0 {
		tokens = limit
	}

	options := e.evalOptions()
	switch {
	case e.Spec.TaskType == tasks.GRPO:
		tokens += generatedToken * len(kept.validation.Examples) * e.Spec.MaxCompletionLength
	case options.Answers > 0:
		length := cmp.Or(options.MaxNewTokens, e.Spec.Input.AnswerLength)
		tokens += generatedToken * min(options.Answers, len(kept.validation.Examples)) * length
	}

	// The base model, or a baseline on its embeddings, reads about as much as the result.
	w.tokens += 2 * tokens
	return w
}
