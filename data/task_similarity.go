package data

import (
	"carillon/data/schema"
	"carillon/job/recipe"
	"carillon/job/tasks"
)

// The cosine of two texts' embeddings must be their score.
var _ = addEncoder(tasks.Similarity, encoder{
	types:    []string{schema.TypeRegression},
	prepare:  func(c *Corpus, s taskSettings, facts *recipe.Data) error { return prepareScores(c, s, facts, -1) },
	encode:   encodeAnchor,
	warnings: promptWarnings,
	preview:  previewDocuments,
	describe: describeDocuments,
})
