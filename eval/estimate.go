package eval

import (
	"cmp"
	"slices"

	"carillon/metrics"
)

// Estimate returns any score of the result with its 95 % confidence interval. ok is false if the result lacks the score.
func (r *Result) Estimate(m metrics.Metric) (e metrics.Estimate, ok bool) {
	s := r.Scores()
	value, ok := s.Values[m.Key]
	if interval, known := s.Intervals[m.Key]; known || !ok {
		return metrics.Estimate{Value: value, Low: interval[0], High: interval[1]}, ok
	}
	n, groups := r.sampleFor(m)
	if m.Key == metrics.Accuracy && r.Task.PerText() && groups == n { // the count of right answers is binomial
		return m.Around(value, 0, n), true
	}
	margin := metrics.JackknifeMargin(r.withoutEachBlock(m, blocksOf(r)))
	if margin < noMargin { // all groups have the same score: each counts as one example
		margin = 0
		n = groups
	}
	return m.Around(value, margin, n), true
}

// noMargin is the size below which a margin is a rounding error.
const noMargin = 1e-12

// sampleFor returns the number of examples, or of answers, that a score is measured on, and of independent groups among them.
func (r *Result) sampleFor(m metrics.Metric) (examples, groups int) {
	sample := r.measured()
	if m.OfAnswers {
		sample = nil
		for _, askers := range r.Answered() {
			sample = append(sample, askers[0])
		}
	}
	clusters := map[string]bool{}
	for _, o := range sample {
		clusters[o.cluster()] = true
	}
	return len(sample), len(clusters)
}

// Margin returns the smallest difference between two results' scores that is significant at p = 0.05. Records that
// both have measured are compared with each other.
func (r *Result) Margin(other *Result, m metrics.Metric) float64 {
	b := blocksOf(r, other)
	differences := r.withoutEachBlock(m, b)
	for i, x := range other.withoutEachBlock(m, b) {
		differences[i] -= x
	}
	return metrics.JackknifeMargin(differences)
}

// maxBlocks is the number of times that a score is computed again for its interval.
const maxBlocks = 40

// blocks divides records for the jackknife. Records of one group, or with one prompt, stay together.
type blocks map[string]int

func blocksOf(results ...*Result) blocks {
	b := blocks{}
	for _, r := range results {
		for _, o := range r.measured() {
			if _, known := b[o.cluster()]; !known {
				b[o.cluster()] = len(b) % maxBlocks
			}
		}
	}
	return b
}

// cluster names the records whose outcomes are not independent of this one.
func (o *Outcome) cluster() string {
	if _, _, _, asks := o.Example.Question(); asks && o.Example.Group == "" {
		return o.question()
	}
	if o.sharesText {
		return cmp.Or(o.Example.Group, o.Example.Text)
	}
	return cmp.Or(o.Example.Group, o.Example.From)
}

// withoutEachBlock returns a score for the result without each of the blocks. Where it is undefined, it is the full
// result's.
func (r *Result) withoutEachBlock(m metrics.Metric, b blocks) []float64 {
	measured := r.measured()
	overall := r.Scores().Values[m.Key]
	blockOf := make([]int, len(measured))
	for i, o := range measured {
		blockOf[i] = b[o.cluster()]
	}
	all := slices.Repeat([]float64{overall}, min(len(b), maxBlocks))
	for block := range all {
		rest := Result{Task: r.Task, Labels: r.Labels, predictionsOnly: r.predictionsOnly}
		for i, o := range measured {
			if blockOf[i] != block {
				rest.Outcomes = append(rest.Outcomes, *o)
				rest.Outcomes[len(rest.Outcomes)-1].Answered = o.Answered && m.OfAnswers // they take long to score
			}
		}
		if x, ok := rest.Scores().Values[m.Key]; ok {
			all[block] = x
		}
	}
	return all
}
