package data

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"

	"carillon/data/schema"
	"carillon/internal/tokenizer"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/job/tasks"
)

// readReplayed reads a dataset with replay: true, whose examples are mixed into training to reduce forgetting.
//
// It first tries the column settings of the job's first dataset. If that fails, and the task has no head (causal_lm, for
// example), it infers the columns from the replayed dataset itself. Such a task can replay data of a different form, such
// as plain text in a job that trains on conversations.
func readReplayed(
	ctx context.Context, d recipeDataset, settings ReadSettings, base tasks.Base, first Source, env Env,
) (exampleSet, Source, error) {
	task := cmp.Or(settings.TaskType, DefaultTask(first.Type, base == tasks.EncoderDecoder))
	o := guessOptions(task, settings, base)
	o.Like = &first.Dataset

	examples, source, err := readDataset(ctx, d, settings, o, env)
	if err != nil && !task.HasHead() {
		o.Like = nil
		examples, source, err = readDataset(ctx, d, settings, o, env)
	}
	return examples, source, err
}

// dropLeaks removes the replayed examples that leak a validation example, or share its split key, and returns their number. In a
// split by dates, it also removes any example that is not older than the validation set.
func (c *Corpus) dropLeaks(ctx context.Context, replayed *exampleSet) (int, error) {
	if len(*replayed) == 0 {
		return 0, nil
	}

	validation, err := c.Validation(ctx)
	if err != nil {
		return 0, err
	}
	found, err := replayed.overlapWith(ctx, validation)
	if err != nil {
		return 0, err
	}
	replayed.dropAt(found.Leaks)

	keys := map[string]bool{}
	oldest := ""
	for _, x := range c.examples {
		if !x.Validation || x.SplitKey == "" {
			continue
		}

		keys[x.SplitKey] = true
		if oldest == "" || x.SplitKey < oldest {
			oldest = x.SplitKey
		}
	}

	related := replayed.drop(func(x entry) bool {
		isTooNew := c.report.Split.byDate && oldest != "" && x.SplitKey >= oldest
		return keys[x.SplitKey] || isTooNew
	})
	return len(found.Leaks) + related, nil
}

// setReplayedAside moves the replayed examples from c.examples to c.replayed, so that they do not affect the validation
// split, the input format or the automatic settings.
func (c *Corpus) setReplayedAside(keys job.Data) {
	if keys.ReplayFraction() == 0 {
		return
	}

	isReplayed := func(x entry) bool { return x.Set > 0 && keys.Datasets[x.Set-1].Replay }
	c.replayed = c.examples.where(isReplayed)
	c.examples = slices.DeleteFunc(c.examples, isReplayed)
}

// tidyReplayed respells replayed labels to match the main data ("Spam" becomes "spam"), and counts or drops duplicates.
func (c *Corpus) tidyReplayed(ctx context.Context, settings ReadSettings) error {
	if c.replayed == nil {
		return nil
	}

	listed, err := c.examples.listedLabels(ctx)
	if err != nil {
		return err
	}

	known := c.examples.classes()
	for label := range listed {
		known[label] = true
	}

	merged, err := c.replayed.mergeSpellings(ctx, slices.Concat(settings.Labels, slices.Sorted(maps.Keys(known))))
	if err != nil {
		return err
	}
	if err := c.replayed.addHashes(ctx); err != nil {
		return err
	}

	c.report.Spellings = append(c.report.Spellings, merged...)
	c.report.Duplicates += c.replayed.dropDuplicates(settings.DatasetExactDeduplication)
	return nil
}

// checkReplayed returns an error if the task does not accept the record type of some replayed example.
func (c *Corpus) checkReplayed(task tasks.Task, encoderDecoder bool) error {
	for _, x := range c.replayed {
		if !Accepts(task, x.Type, encoderDecoder) {
			return fmt.Errorf("%s: the replayed record is of type %s, which is for %s, and the job is for %s; "+
				"expected records of that task, or set the type of datasets[%d]",
				x.from(), x.Type, DefaultTask(x.Type, encoderDecoder), task, x.Set-1)
		}
	}
	return nil
}

// replayedClasses returns the expected number of replayed examples per epoch for each class, rounded, and at least 1.
func (c *Corpus) replayedClasses(keys job.Data) map[string]int {
	counts := map[string]int{}
	if c.replayed == nil {
		return counts
	}

	sizes := setSizes(keys, c.withReplayed())
	draws := drawsOfSets(keys, sizes)
	drawn := map[string]float64{}
	for _, x := range c.replayed {
		drawn[x.Label] += draws[x.Set] / float64(sizes[x.Set])
	}

	for label, n := range drawn {
		counts[label] = max(1, int(math.Round(n)))
	}
	return counts
}

// replayRows tokenizes the replayed dataset settings.Datasets[set-1], and returns its rows and a separate report. It drops
// examples that overlap with the validation set, because they would inflate the scores. Long examples are truncated or
// split, regardless of the recipe's excess_length_strategy.
func (c *Corpus) replayRows(ctx context.Context, settings rowSettings, set int, tok *tokenizer.Tokenizer) (*rowSet, Report, error) {
	settings.Input.System = "" // The main data's system message does not apply to replayed data.
	settings.ExcessLengthStrategy = "truncate"
	if settings.TaskType.SplitsLongTexts() {
		settings.ExcessLengthStrategy = ""
	}

	examples := c.replayed.where(func(x entry) bool { return x.Set == set })
	leaks, err := c.dropLeaks(ctx, &examples)
	if err != nil {
		return nil, Report{}, err
	}

	read := ReadReport{Overlap: leaks, OverlapDropped: true}
	rows, report, err := c.tokens.tokenizeRows(ctx, examples, read, settings, tok, 0)
	if err != nil {
		return nil, report, fmt.Errorf("datasets[%d] %s: %w", set-1, settings.Datasets[set-1].Path, err)
	}
	return rows, report, nil
}

// measureReplayed returns the maximum example length and target length of each replayed dataset, in tokens. It skips
// datasets of plain text, which can be cut to any length.
func (c *Corpus) measureReplayed(ctx context.Context, settings rowSettings, tok *tokenizer.Tokenizer) ([]recipe.Longest, error) {
	var all []recipe.Longest

	for i, d := range settings.Datasets {
		isWhole := func(x entry) bool { return x.Set == i+1 && x.Type != schema.TypeText }
		if !d.Replay || !slices.ContainsFunc(c.replayed, isWhole) {
			continue
		}

		_, report, err := c.replayRows(ctx, settings, i+1, tok)
		if err != nil {
			return nil, err
		}
		all = append(all, recipe.Longest{Example: report.Longest, Target: report.LongestTarget})
	}
	return all, nil
}
