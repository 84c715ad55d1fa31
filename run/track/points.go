package track

import (
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"time"

	"carillon/internal/hub"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/job/tasks"
	"carillon/metrics"
	"carillon/run"
	"carillon/train"
)

// point is the value of one metric after one step.
type point struct {
	name  string
	step  uint64
	value float64
	time  time.Time
}

// lastSteps maps the name of each metric to the last step for which it has a value.
type lastSteps map[string]uint64

// advance filters out duplicates. It returns only the points whose step is greater than the one that l holds for
// their metric, and updates l to include them.
func (l lastSteps) advance(points []point) (later []point) {
	for _, p := range points {
		if last, ok := l[p.name]; !ok || p.step > last {
			l[p.name] = p.step
			later = append(later, p)
		}
	}
	return later
}

// stepPoints returns the metrics of steps, under the names that transformers' Trainer gives them in TensorBoard.
//
// A step records its duration, but no timestamp. The last step is therefore assumed to have ended at the given
// current time, and the steps before it are dated by subtracting durations. The argument earliest is a lower bound
// for all timestamps.
func stepPoints(steps []train.Metrics, earliest, now time.Time) (points []point) {
	var secondsAgo float64
	for _, m := range steps {
		secondsAgo += m.Seconds
	}

	for _, m := range steps {
		secondsAgo -= m.Seconds
		ended := now.Add(-time.Duration(secondsAgo * float64(time.Second)))
		if ended.Before(earliest) {
			ended = earliest
		}

		add := func(name string, value float64) {
			points = append(points, point{name: name, step: m.Step, value: value, time: ended})
		}

		loss := m.LossName()
		if m.Initial != nil {
			points = append(points, evaluationPoints(*m.Initial, loss, 0, ended)...)
		}

		if !m.Skipped {
			add("train/"+string(loss), loss.Of(m.Loss))
		}
		for _, key := range slices.Sorted(maps.Keys(m.Objective)) {
			if key != string(loss) {
				add(metricName("train/"+key), m.Objective[key])
			}
		}

		add("train/learning_rate", m.LearningRate)
		add("train/grad_norm", m.GradNorm)
		add("train/tokens_per_second", m.TokensPerSecond)
		points = append(points, evaluationPoints(m.Evaluation, loss, m.Step, ended)...)
	}
	return points
}

// evaluationPoints returns the points of the evaluation after a step.
func evaluationPoints(e train.Evaluation, loss tasks.LossName, step uint64, ended time.Time) (points []point) {
	add := func(name string, value float64) {
		points = append(points, point{name: name, step: step, value: value, time: ended})
	}

	if e.EvalLoss != nil {
		add("eval/"+string(loss), loss.Of(*e.EvalLoss))
	}
	for i, ofDataset := range e.EvalLosses {
		if ofDataset != nil {
			add(fmt.Sprintf("eval/dataset_%d_%s", i, loss), loss.Of(*ofDataset))
		}
	}
	for i, ofFile := range e.WatchLosses {
		if ofFile != nil {
			add(fmt.Sprintf("eval/watch_%d_loss", i), *ofFile)
		}
	}
	if e.EvalAccuracy != nil {
		add("eval/accuracy", *e.EvalAccuracy)
	}
	return points
}

// scorePoints returns the scores of the evaluated checkpoints under "eval/", and the scores of the exported model under
// "result/". The second prefix is needed because trackers compare runs by the last value of a metric. Under "eval/",
// that is the value of the last checkpoint, which need not be the exported one.
func scorePoints(r run.Record, now time.Time) (points []point) {
	add := func(prefix string, step uint64, values metrics.Values) {
		for _, key := range slices.Sorted(maps.Keys(values)) {
			points = append(points, point{name: metricName(prefix + key), step: step, value: values[key], time: now})
		}
	}

	if r.Choice != nil {
		for _, state := range r.Choice.States {
			values := maps.Clone(state.Values)

			// These metrics were already reported during training.
			delete(values, metrics.Loss)
			if r.Task == tasks.SeqCls {
				delete(values, metrics.Accuracy)
			}

			add("eval/", state.Step, values)
		}
	}

	if r.Scores != nil {
		add("result/", r.Steps, r.Scores.Values)
	}
	return points
}

var forbiddenInNames = regexp.MustCompile(`[^\pL\pN_/ -]`)

// metricName replaces the characters that MLflow rejects. They can occur in the names that users give to graders.
func metricName(name string) string {
	return path.Clean(forbiddenInNames.ReplaceAllString(name, "_"))
}

// hyperparameters returns the settings that can change the trained weights.
func hyperparameters(r run.Record) (settings []recipe.Setting) {
	for _, setting := range r.Sources {
		if setting.Key == "base_model" || setting.Key == "init_from" {
			setting.Value = job.Canonical(hub.Portable(setting.Text()))
		}

		if recipe.IsInIdentity(setting.Key) {
			settings = append(settings, setting)
		}
	}
	return settings
}
