package eval

import (
	"math"

	"carillon/job/tasks"
	"carillon/metrics"
)

func init() {
	addScorer(tasks.CausalLM, causalScorer{})
}

// causalScorer scores a causal language model. It adds bits per byte to the metrics that all language models have.
type causalScorer struct{ tokenScorer }

func (t causalScorer) score(r *Result, s *metrics.Scores) {
	t.tokenScorer.score(r, s)

	nats := 0.0
	bytes := 0
	for _, o := range r.measured() {
		nats += o.Loss
		bytes += o.Bytes
	}

	s.Values.Set(metrics.BitsPerByte, nats/math.Ln2/float64(bytes))
}
