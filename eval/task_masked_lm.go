package eval

import "carillon/job/tasks"

var _ = addScorer(tasks.MaskedLM, tokenScorer{})
