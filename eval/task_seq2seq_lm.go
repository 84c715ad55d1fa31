package eval

import (
	"carillon/job"
)

var _ = addScorer(job.Seq2SeqLM, tokenScorer{})
