package eval

import "carillon/job/tasks"

func init() {
	addScorer(tasks.MaskedLM, tokenScorer{})
}
