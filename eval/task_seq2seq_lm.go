package eval

import (
	"carillon/job/tasks"
)

func init() {
	addScorer(tasks.Seq2SeqLM, tokenScorer{})
}
