package data

import (
	"fmt"
	"math"

	"carillon/data/schema"
	"carillon/job/recipe"
	"carillon/job/rng"
	"carillon/job/tasks"
	"carillon/shard"
)

// This file holds the code shared by embedding models and rerankers, which compare a text with documents.

// tokenizeDocuments tokenizes the inputs of example x into one group of rows. Row i holds the tokens of inputs[i], with
// targets[i] as its target score. If any row is dropped or unusable, the whole group is left out.
func (t *exampleTokenizer) tokenizeDocuments(x schema.Example, inputs []schema.Input, targets []float64) (tokenizedExample, error) {
	var g shard.Group
	if x.Label != "" {
		// Documents of the same class must not be used as each other's in-batch negatives, so the group carries a class
		// id, which is a hash of the label. A collision is harmless: the two classes merely lose some negatives.
		g.Class = 1 + int32(rng.HashName(x.Label)%math.MaxInt32)
	}

	var longest tokenizedExample
	for i, in := range inputs {
		one, err := t.tokenizeLabeled(schema.Example{Text: in.Text, Text2: in.Text2, From: x.From}, nil)
		if err != nil {
			return one, err
		}
		if one.rows == nil {
			return one, nil
		}

		if one.fullLen > longest.fullLen {
			longest = one
		}

		row := shard.Row{Tokens: one.rows[0].Tokens, Target: float32(targets[i])}
		if starts := one.rows[0].Starts; starts != nil {
			row.Start = starts[0]
		}
		g.Rows = append(g.Rows, row)
	}

	// The longest row determines the group's length, and whether it counts as truncated.
	return tokenizedExample{rows: []shard.Example{g.Example()}, outcome: longest.outcome, fullLen: longest.fullLen}, nil
}

// CheckTexts returns an error if an example has the wrong number of texts for an embedding model or a reranker.
func CheckTexts(task tasks.Task, x schema.Example) error {
	if err := newEntry(x).checkTexts(task); err != nil {
		return fmt.Errorf("%s: %w", x.From, err)
	}
	return nil
}

func (e entry) checkTexts(task tasks.Task) error {
	switch {
	case e.Type == schema.TypeRegression && !e.IsPair:
		return fmt.Errorf("task_type %s expects two texts with a score, and the record has one; set input to two columns", task)
	case e.Type == schema.TypeClassification && e.IsPair:
		return fmt.Errorf("task_type %s expects one text with a class, and the record has two; set input to one column, "+
			"or use a task for scored pairs", task)
	}
	return nil
}

// CheckRankingBaseline returns an error if a baseline column is set, because ranking tasks do not support one.
func CheckRankingBaseline(column string) error {
	if column == "" {
		return nil
	}
	return fmt.Errorf("baseline: %s; a ranking is compared with TF-IDF and the untuned model, not with a column: remove the key", column)
}

// prepareScores checks the number of texts in each example, and that no score is below minScore. If the highest score
// exceeds 1, it is stored in facts.Format.Unit as the divisor of all scores: ratings from 0 to 5 are divided by 5.
func prepareScores(c *Corpus, settings taskSettings, facts *recipe.Data, minScore float64) error {
	for _, x := range c.withReplayed() {
		if err := x.checkTexts(settings.TaskType); err != nil {
			return fmt.Errorf("%s: %w", x.from(), err)
		}
		if x.Value < minScore {
			return fmt.Errorf("%s: the score is %g; task_type %s expects at least %g", x.from(), x.Value, settings.TaskType, minScore)
		}
		if x.Value > 1 {
			facts.Format.Unit.Std = max(facts.Format.Unit.Std, float32(x.Value))
		}
	}
	return nil
}

func countDocuments(r *Report, x schema.Example, _ tokenizedExample) {
	if !x.Validation {
		r.Positives += len(x.Positives)
		r.Negatives += len(x.Negatives)
	}
}

func previewDocuments(t *Tokenized, _ int, p *PreviewRow) {
	for _, row := range p.Group.Rows {
		heading := fmt.Sprintf("score %g", row.Target)
		switch row.Target {
		case 0:
			heading = "negative"
		case 1:
			heading = "positive"
		}
		p.Headings = append(p.Headings, heading)
	}

	if t.settings.TaskType.Output() == tasks.Vector {
		p.Headings[0] = "anchor"
	}
}

func describeDocuments(r Report) (d description) {
	if r.Positives > 0 {
		d.lines = []reportLine{{name: "documents", text: plural(r.Positives, "positive") + ", " + plural(r.Negatives, "hard negative")}}
	}
	if r.Scale.Std != 0 {
		d.lines = append(d.lines, reportLine{name: "scores", text: fmt.Sprintf("divided by the highest, %g", r.Scale.Std)})
	}
	return d
}
