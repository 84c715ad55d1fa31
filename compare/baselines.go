package compare

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"carillon"
	"carillon/data/schema"
	"carillon/eval"
	"carillon/feature/words"
	"carillon/job"
	"carillon/run"
)

// addBaselines adds the rows that need no fine-tuning. Regression, multi_label and token_cls have none: an untrained head predicts nothing useful.
func (c *comparison) addBaselines(ctx context.Context) error {
	corpus, err := c.plan.Corpus(ctx, run.Env(c.env))
	if err != nil {
		return err
	}
	heldOut, err := eval.HeldOut(corpus, c.plan.Spec)
	switch task := c.plan.Spec.TaskType; {
	case err != nil || task == job.Regression || job.HasLabelLists(task):
		return err
	case task == job.SeqCls:
		c.addWords(ctx, corpus.Examples(), heldOut)
		return nil
	}
	if c.plan.Spec.ReinitWeights { // the base model's weights play no part
		return nil
	}
	return c.addBase(ctx, corpus.Examples(), heldOut)
}

// addWords adds the rows of the majority class, and of a logistic regression on the words of the texts (TF-IDF).
func (c *comparison) addWords(ctx context.Context, examples []schema.Example, heldOut *eval.Data) {
	row := Row{Method: "bag of words", Baseline: true, Use: "without a language model", Saved: filepath.Join(c.Out, "words")}
	if err := c.fitWords(ctx, examples, heldOut, &row); err != nil {
		row.Failed = err.Error()
	} else {
		_, share := row.result.Scores().Confusion.Majority()
		c.table.Rows = append(c.table.Rows, Row{Method: "majority class", Baseline: true, Quality: share, Use: "what guessing gives"})
	}
	c.table.Rows = append(c.table.Rows, row)
}

func (c *comparison) fitWords(ctx context.Context, examples []schema.Example, heldOut *eval.Data, row *Row) error {
	began, spec := time.Now(), c.plan.Spec
	fitted, err := words.Fit(examples, spec.Labels, spec.Seed)
	if err != nil {
		return err
	}
	fitted.InputFormat = spec.Input
	row.Trainable, row.FileBytes, row.Seconds = fitted.Size(), int64(8*fitted.Size()), time.Since(began).Seconds()
	if err := fitted.Save(row.Saved); err != nil {
		return err
	}
	m, err := c.env.Open(ctx, row.Saved)
	if err != nil {
		return err
	}
	defer m.Close()
	return c.evaluate(ctx, m, heldOut, eval.Options{}, row)
}

// evaluate fills in a baseline's quality.
func (c *comparison) evaluate(ctx context.Context, m *carillon.Model, d *eval.Data, o eval.Options, row *Row) (err error) {
	if row.result, err = m.EvaluateData(ctx, d, o); err == nil {
		row.Quality = c.table.qualityOf(row.result.Scores())
	}
	return err
}

// addBase adds the row of the untuned language model.
func (c *comparison) addBase(ctx context.Context, examples []schema.Example, heldOut *eval.Data) error {
	m, err := c.env.Open(ctx, c.plan.Spec.BaseModel)
	if err != nil {
		return err
	}
	defer m.Close()
	row := Row{Method: "untuned base", Baseline: true, Saved: c.plan.Spec.BaseModel, Use: "the starting point"}
	if err := c.evaluate(ctx, m, heldOut, eval.Options{}, &row); err != nil {
		return err
	}
	if c.table.Rows = append(c.table.Rows, row); c.plan.Spec.TaskType != job.CausalLM {
		return nil
	}
	return c.addFewShot(ctx, m, examples, heldOut)
}

// addFewShot adds the row of the base model with training examples in its prompt, if the data has prompts and one fits.
func (c *comparison) addFewShot(ctx context.Context, m *carillon.Model, examples []schema.Example, heldOut *eval.Data) error {
	shots := slices.DeleteFunc(slices.Clone(examples), func(x schema.Example) bool {
		_, _, _, hasPrompt := x.Question()
		return x.HeldOut || !hasPrompt
	})
	if shots = shots[:min(len(shots), c.Shots)]; len(shots) == 0 {
		return nil
	}
	row, began := Row{Baseline: true, Use: "examples in the prompt"}, time.Now()
	if err := c.evaluate(ctx, m, heldOut, eval.Options{Shots: shots}, &row); err != nil || row.result.Shots == 0 {
		return err
	}
	row.Method, row.Seconds = fmt.Sprintf("base, %d shots", row.result.Shots), time.Since(began).Seconds()
	c.table.Rows = append(c.table.Rows, row)
	return nil
}
