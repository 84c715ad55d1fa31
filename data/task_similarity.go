package data

import (
	"carillon/data/schema"
	"carillon/job"
	"carillon/job/tasks"
)

// The cosine of two texts' embeddings must be their score.
var _ = addEncoder(tasks.Similarity, encoder{
	types:    []string{schema.TypeRegression},
	resolve:  func(c *Corpus, spec job.Spec) (job.Spec, error) { return resolveScores(c, spec, -1) },
	encode:   encodeAnchor,
	preview:  previewDocuments,
	describe: describeDocuments,
})
