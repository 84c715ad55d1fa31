package data

import (
	"cmp"
	"context"
	"fmt"

	"carillon/data/schema"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/job/tasks"
)

// A reranker reads a query together with each of its documents, and scores each pair.
func init() {
	addEncoder(tasks.Reranker, encoder{
		types:    []string{schema.TypeRetrieval, schema.TypeRegression},
		byQuery:  true,
		prepare:  prepareCandidates,
		encode:   encodeCandidates,
		count:    countDocuments,
		preview:  previewDocuments,
		describe: describeDocuments,
	})
}

func prepareCandidates(_ context.Context, c *Corpus, settings taskSettings, facts *recipe.Data) error {
	trainsNoNegative := func(x entry) bool {
		return x.Validation || (x.Type == schema.TypeRetrieval && !x.HasNegatives)
	}
	if c.examples.all(trainsNoNegative) {
		return fmt.Errorf("task_type %s needs negatives, and no training record has one: add a column negative, or set "+
			"field_negative; task_type %s learns from pairs alone", tasks.Reranker, tasks.Embedding)
	}

	// At inference, a record has no positive and negative columns, so the second text is read from the column "document".
	facts.Format.Text2 = cmp.Or(facts.Format.Text2, "document")

	if err := CheckRankingBaseline(settings.Baseline); err != nil {
		return err
	}
	if err := prepareScores(c, settings, facts, 0); err != nil {
		return err
	}
	if facts.Format.ColumnTemplate() != "" {
		return fmt.Errorf("template: task_type %s reads a query and a document as they are; remove the key", tasks.Reranker)
	}
	return nil
}

func encodeCandidates(t *exampleTokenizer, x schema.Example, _ bool) (tokenizedExample, error) {
	if t.settings.LossType == job.SoftmaxLoss && x.Negatives == nil {
		return t.skipOrFail(x, fmt.Errorf("loss_type %s expects a positive and a negative in each record; %s takes single pairs",
			job.SoftmaxLoss, job.LogisticLoss))
	}

	documents, targets := x.Documents(t.settings.Input.Unit)
	var inputs []schema.Input
	for _, text := range documents {
		inputs = append(inputs, schema.Input{Text: x.Text, Text2: text})
	}
	return t.tokenizeDocuments(x, inputs, targets)
}
