package compare

import (
	"context"
	"fmt"
	"slices"
	"time"

	"carillon"
	"carillon/data/schema"
	"carillon/eval"
	"carillon/job/tasks"
	"carillon/model/feature/words"
	"carillon/run"
	"carillon/study/trial"
)

// addBaselines adds the rows that need no fine-tuning.
func (c *comparison) addBaselines(ctx context.Context) error {
	switch spec := c.series.Plan.Spec; spec.TaskType.Output() {
	case tasks.OneClass:
		c.addWords(ctx)
	case tasks.NextTokens, tasks.MaskedTokens, tasks.TargetTokens, tasks.Vector:
		// The pretrained model is no baseline for a job that starts from random weights.
		if !spec.ReinitWeights {
			return c.addBase(ctx)
		}
	case tasks.ClassSet, tasks.TokenClasses, tasks.Number:
		// The base model is no baseline for these tasks, because its new head is untrained.
	}
	return nil
}

// measure scores a baseline, and stores the score in row. It calls evaluate once for each fold, with the fold's
// plan and training examples.
func (c *comparison) measure(
	ctx context.Context, row *Row, evaluate func(*carillon.Plan, []schema.Example) (*carillon.Result, error),
) error {
	score, err := c.series.Measure(ctx, trial.Trial{}, func(p *carillon.Plan) (*carillon.Result, error) {
		examples, err := trainingExamples(ctx, p)
		if err != nil {
			return nil, err
		}
		return evaluate(p, examples)
	})
	row.setScore(score)
	return err
}

func trainingExamples(ctx context.Context, p *carillon.Plan) ([]schema.Example, error) {
	// The plan has already loaded and cached its data, so this call needs nothing from the environment.
	corpus, err := p.Corpus(ctx, run.Env{})
	if err != nil {
		return nil, err
	}
	return corpus.TrainingSample(ctx, corpus.Len(), nil)
}

// addConstant inserts the baseline that always predicts the same, such as the majority class, as the first row.
// It does nothing for a task without a prediction head. Every evaluation includes this baseline's score, so the
// score is copied from the best trained row, which must exist.
func (c *comparison) addConstant() {
	task := c.series.Plan.Spec.TaskType
	if !task.HasHead() {
		return
	}

	best, _ := c.table.best()
	row := Row{Method: "constant answer", Baseline: true, Quality: best.Headline.BaselineValue, Use: best.Headline.Baseline}
	if task == tasks.SeqCls {
		row.Method = "majority class"
	}
	if task == tasks.Reranker || task == tasks.Reward {
		row.Method = "baseline"
	}

	c.table.Rows = slices.Insert(c.table.Rows, 0, row)
}

// addCopying inserts the baseline that answers with its input, if the metric scores generated text. A model that echoes its input
// can seem good by such a metric. Like addConstant, it takes the score from the best trained row.
func (c *comparison) addCopying() {
	best, _ := c.table.best()

	if score, ok := best.outcomes.Scores().CopyInput[c.series.Metric.Key]; ok {
		row := Row{Method: "copy the input", Baseline: true, Quality: score, Use: "without a model"}
		c.table.Rows = slices.Insert(c.table.Rows, 0, row)
	}
}

// addWords adds the row of a logistic regression on the words of the texts (TF-IDF).
func (c *comparison) addWords(ctx context.Context) {
	row := Row{Method: "bag of words", Baseline: true, Use: "without a language model", Saved: c.series.Path("words")}
	if err := c.measureWords(ctx, &row); err != nil {
		row.Failed = err.Error()
	}
	c.table.Rows = append(c.table.Rows, row)
}

// measureWords fits, saves and scores the bag-of-words model. In a cross-validation, each fold overwrites the saved
// model, so the user would be left with the last fold's. In that case the model is fitted once more at the end, on
// the recipe's own training set.
func (c *comparison) measureWords(ctx context.Context, row *Row) error {
	err := c.measure(ctx, row, func(p *carillon.Plan, examples []schema.Example) (*carillon.Result, error) {
		if err := fitWords(p, examples, row); err != nil {
			return nil, err
		}
		return c.series.Evaluate(ctx, p, row.Saved, eval.Options{})
	})
	if err != nil {
		return err
	}
	if c.Folds == 0 {
		return nil
	}

	examples, err := trainingExamples(ctx, c.series.Plan)
	if err != nil {
		return err
	}
	return fitWords(c.series.Plan, examples, row)
}

func fitWords(p *carillon.Plan, examples []schema.Example, row *Row) error {
	began := time.Now()
	fitted, err := words.Fit(examples, p.Spec.Labels, p.Spec.Seed)
	if err != nil {
		return err
	}

	fitted.InputFormat = p.Spec.Input
	row.Trainable = fitted.Size()
	row.FileBytes = int64(8 * fitted.Size())
	row.Seconds = time.Since(began).Seconds()
	return fitted.Save(row.Saved)
}

// addBase adds the row of the untuned language model.
func (c *comparison) addBase(ctx context.Context) error {
	spec := c.series.Plan.Spec
	row := Row{Method: "untuned base", Baseline: true, Saved: spec.BaseModel, Use: "the starting point"}
	if bits := spec.BaseBits(); bits > 0 {
		row.Use += fmt.Sprintf(", in %d bits", bits)
	}

	err := c.measure(ctx, &row, func(p *carillon.Plan, _ []schema.Example) (*carillon.Result, error) {
		return c.series.Untuned(ctx, p)
	})
	c.table.Rows = append(c.table.Rows, row)
	if err != nil {
		return err
	}

	// The few-shot baseline can be scored only by its loss on the expected completions. Skip it if the data has no
	// completions, or if the metric needs generated text.
	scoresAnswerLoss := spec.TaskType == tasks.CausalLM && spec.Input.AnswerLength != 0 && !c.series.Metric.OfAnswers
	if c.Shots == 0 || !scoresAnswerLoss {
		return nil
	}
	return c.addFewShot(ctx)
}

// addFewShot adds the few-shot baseline: the base model with training examples in its prompt. The row is omitted
// if no example fits into the model's context.
func (c *comparison) addFewShot(ctx context.Context) error {
	row := Row{Baseline: true, Use: "examples in the prompt"}
	began := time.Now()
	err := c.measure(ctx, &row, func(p *carillon.Plan, examples []schema.Example) (*carillon.Result, error) {
		shots := slices.DeleteFunc(examples, func(x schema.Example) bool {
			_, _, _, hasPrompt := x.Question()
			return !hasPrompt
		})
		return c.series.Evaluate(ctx, p, p.Spec.BaseModel, eval.Options{Shots: shots[:min(len(shots), c.Shots)]})
	})
	if err != nil {
		return err
	}

	if row.outcomes.Shots > 0 {
		row.Method = fmt.Sprintf("base, %d shots", row.outcomes.Shots)
		row.Seconds = time.Since(began).Seconds()
		c.table.Rows = append(c.table.Rows, row)
	}
	return nil
}
