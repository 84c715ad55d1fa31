package data

import (
	"context"

	"carillon/data/schema"
	"carillon/job/recipe"
	"carillon/job/tasks"
)

// A similarity model learns embeddings whose cosine equals the score of a pair of texts.
func init() {
	addEncoder(tasks.Similarity, encoder{
		types: []string{schema.TypeRegression},
		prepare: func(_ context.Context, c *Corpus, s taskSettings, facts *recipe.Data) error {
			return prepareScores(c, s, facts, lowestCosine)
		},
		encode:   encodeAnchor,
		warnings: promptWarnings,
		preview:  previewDocuments,
		describe: describeDocuments,
	})
}

const lowestCosine = -1

// HasScoredPairs reports whether each example has two texts, and a number that could be their similarity.
func (c *Corpus) HasScoredPairs() bool {
	const highestScore = 100 // a percentage; larger numbers are amounts, such as prices

	return c.examples.all(func(x entry) bool {
		return x.Type == schema.TypeRegression && x.IsPair && x.Value >= lowestCosine && x.Value <= highestScore
	})
}
