package data

import (
	"context"

	"carillon/data/records"
	"carillon/job"
	"carillon/job/tasks"
)

// ReadSettings say which records are read, how they become examples, and how these are split.
type ReadSettings struct {
	job.Data
	Seed uint64 // seed of the validation split; Data.SplitSeed is ignored

	job.SplitChanges

	TaskType tasks.Task   // "" for any task that fits the records
	Labels   []string     // the classes, if they are known
	Graders  []job.Grader // GRPO's graders, which may need additional columns
	Like     *job.Dataset // a dataset whose column settings serve as defaults; nil to infer them

	checksMarks bool // the datasets are trained on, so a record that excludes itself or has a weight is bad
}

// ReadSettingsOf returns how a job reads its data.
func ReadSettingsOf(spec job.Spec) ReadSettings {
	return ReadSettings{
		Data:         spec.Data,
		Seed:         spec.SeedOfSplit(),
		SplitChanges: spec.Fork.SplitChanges,
		TaskType:     spec.TaskType,
		Labels:       spec.Labels,
		Graders:      spec.Graders,
		Like:         spec.Input.Dataset,
	}
}

// trainingSettingsOf is ReadSettingsOf for the data that the job trains on, and not for a file that is scored in the same way.
func trainingSettingsOf(ctx context.Context, spec job.Spec) ReadSettings {
	settings := ReadSettingsOf(spec)
	settings.checksMarks = !records.IsAsEarlier(ctx)
	return settings
}

// taskSettings are the settings with which a task checks and prepares its examples.
type taskSettings struct {
	job.Data
	job.Objective
}

// tokenSettings are the settings that decide how an example is tokenized.
type tokenSettings struct {
	job.Tokenization
	job.Objective
	skipBadRows bool // on_bad_row is skip
	batchSize   int  // examples in a training step; 0 in an evaluation
}

// format returns the input format with the keys of these settings.
func (s tokenSettings) format() job.InputFormat { return s.Input.With(s.Formatting, s.Loss) }

// rowSettings are the settings that decide how all examples become the rows of a shard, and how often each row is drawn.
type rowSettings struct {
	tokenSettings
	job.Data
	method string // fine-tuning method, which only the report's warnings use
}

func rowSettingsOf(spec job.Spec) rowSettings {
	return rowSettings{
		tokenSettings: tokenSettings{
			Tokenization: spec.Tokenization,
			Objective:    spec.Objective,
			skipBadRows:  spec.OnBadRow == "skip",
			batchSize:    spec.Lanes * spec.MicroBatchSize,
		},
		Data:   spec.Data,
		method: spec.Method,
	}
}
