package compare

import (
	"cmp"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"carillon/data"
	"carillon/feature/words"
	"carillon/job"
	"carillon/model/infer"
	"carillon/shard"
)

// neutralText is an ordinary text that is unrelated to the user's data. If the loss on it
// grows with the training, the model has forgotten something that the base model knew.
//
//go:embed neutral.txt
var neutralText string

// majority returns the row of a classifier that always answers the most common class of the held-out
// examples, as train and eval print it.
func majority(examples []data.Labelled) Row {
	counts, all := map[int]int{}, 0
	for _, x := range examples {
		if x.HeldOut {
			counts[x.Class]++
			all++
		}
	}
	most := slices.Max(slices.Collect(maps.Values(counts)))
	return Row{Technique: "majority class", Baseline: true, Quality: float64(most) / float64(all), Use: "what guessing gives"}
}

// bagOfWords returns the row of a logistic regression on the words of the texts (TF-IDF),
// without a language model, which it saves in dir.
func bagOfWords(examples []data.Labelled, spec job.Spec, dir string) Row {
	began := time.Now()
	row := Row{Technique: "bag of words", Baseline: true, Use: "without a language model"}
	err := func() error {
		c, err := words.Fit(examples, spec.Labels, spec.Seed)
		if err != nil {
			return err
		}
		c.InputFormat = spec.Input
		loss, err := c.HeldOutLoss(examples)
		row.Quality, row.Trainable, row.Seconds, row.Saved = loss.Accuracy(), c.Size(), time.Since(began).Seconds(), dir
		row.FileBytes = int64(8 * row.Trainable)
		return cmp.Or(err, c.Save(dir))
	}()
	if err != nil {
		row.Failed = err.Error()
	}
	return row
}

// addBaselines adds the rows that need no training.
func (c *comparison) addBaselines(ctx context.Context) error {
	if c.Spec.TaskType == job.SeqCls {
		examples := c.corpus.Labelled(c.Spec.Labels)
		c.table.Rows = append(c.table.Rows, majority(examples), bagOfWords(examples, c.Spec, filepath.Join(c.Out, "words")))
		return nil
	}
	if c.Spec.TaskType == job.Regression {
		return nil // an untrained head predicts nothing useful
	}
	base := c.Spec.WithMethod(job.Spec{})
	base.InitFrom, base.InitSHA256 = "", ""
	loss, neutral, err := c.evaluate(ctx, "", "", base)
	if err != nil {
		return err
	}
	c.neutralLoss = neutral
	c.table.Rows = append(c.table.Rows, Row{Technique: "untuned base", Baseline: true, Saved: c.Spec.BaseModel, Quality: loss.Mean(), deviations: loss.Deviations(), Use: "the starting point"})
	return c.addFewShot(ctx, base)
}

// addFewShot adds the row of the base model with examples in its prompt, if the data has
// prompts.
func (c *comparison) addFewShot(ctx context.Context, base job.Spec) error {
	if c.Shots == 0 || c.Spec.TaskType != job.CausalLM {
		return nil
	}
	a, err := infer.Open(ctx, c.backend, "", "", base)
	if err != nil {
		return err
	}
	defer a.Close()
	set, err := shard.Open(c.data.Path)
	if err != nil {
		return err
	}
	defer set.Close()
	began := time.Now()
	with, plan, shown, err := fewShot(set, shard.PlanOf(c.Spec), c.Shots, a.Config().Context)
	if errors.Is(err, errNoShots) {
		return nil
	}
	if err != nil {
		return err
	}
	defer with.Close()
	loss, err := a.HeldOutLoss(ctx, with, plan, nil)
	if err != nil {
		return err
	}
	c.table.Rows = append(c.table.Rows, Row{Technique: fmt.Sprintf("base, %d shots", shown), Baseline: true, Quality: loss.Mean(),
		Seconds: time.Since(began).Seconds(), deviations: loss.Deviations(), Use: "examples in the prompt"})
	return nil
}

// evaluate returns a model's loss on the held-out examples and on the neutral text.
func (c *comparison) evaluate(ctx context.Context, base, adapter string, spec job.Spec) (loss infer.Loss, neutral float64, err error) {
	a, err := infer.Open(ctx, c.backend, base, adapter, spec)
	if err != nil {
		return loss, 0, err
	}
	defer a.Close()
	set, err := shard.Open(c.data.Path)
	if err != nil {
		return loss, 0, err
	}
	defer set.Close()
	if loss, err = a.HeldOutLoss(ctx, set, shard.PlanOf(c.Spec), nil); err != nil || c.Spec.TaskType != job.CausalLM {
		return loss, 0, err
	}
	neutral, err = textLoss(ctx, a, neutralText, c.Spec.SequenceLen)
	return loss, neutral, err
}
