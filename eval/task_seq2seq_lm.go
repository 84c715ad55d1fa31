package eval

import (
	"carillon/job/tasks"
)

var _ = addScorer(tasks.Seq2SeqLM, tokenScorer{})
