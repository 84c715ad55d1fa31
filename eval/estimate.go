package eval

import (
	"slices"

	"carillon/job/tasks"
	"carillon/metrics"
)

// Estimate returns a score of the result with its 95 % confidence interval. ok is false if the result lacks the score.
func (r *Result) Estimate(m metrics.Metric) (e metrics.Estimate, ok bool) {
	s := r.Scores()
	value, ok := s.Values[m.Key]
	if !ok {
		return metrics.Estimate{}, false
	}
	if interval, ok := s.Intervals[m.Key]; ok {
		return metrics.Estimate{Value: value, Low: interval[0], High: interval[1]}, true
	}

	// With independent examples, the number of correct predictions is binomial, so Wilson's interval applies directly.
	examples, clusters := sampleSize(r, m)
	if m.Key == metrics.Accuracy && r.Task.PerText() && clusters == examples {
		return m.Around(value, 0, examples), true
	}

	margin := metrics.JackknifeMargin(withoutEachBlock(r, m, blocksOf(sampleOf(r, m))))
	if margin < roundingTolerance {
		// The jackknife has found no variance, for example because every prediction is right. For a proportion,
		// Around then falls back on Wilson's interval. Records in one cluster are correlated, so the sample size
		// for that interval is the number of clusters.
		return m.Around(value, 0, clusters), true
	}
	return m.Around(value, margin, examples), true
}

// roundingTolerance is the size below which a margin is a rounding error.
const roundingTolerance = 1e-12

// sampleOf returns the outcomes that a metric is measured on. For a metric of generated text, that is one for each answered prompt.
func sampleOf(r *Result, m metrics.Metric) (sample []*Outcome) {
	if !m.OfAnswers {
		return r.measured()
	}

	for _, askers := range r.Answered() {
		sample = append(sample, askers[0])
	}
	return sample
}

// sampleSize returns the number of examples that a metric is measured on, and the number of independent clusters
// among them. A cluster is a set of correlated records, such as those with the same split_by value.
func sampleSize(r *Result, m metrics.Metric) (examples, independent int) {
	sample := sampleOf(r, m)

	clusters := map[string]bool{}
	for _, o := range sample {
		clusters[o.cluster()] = true
	}
	return len(sample), len(clusters)
}

// Margin returns the critical difference between two results' scores: a larger one is significant at
// p = 0.05. The test is paired on the records that both results have measured.
func (r *Result) Margin(other *Result, m metrics.Metric) float64 {
	// Two good classifiers differ on only a few examples, where the jackknife's normal approximation is too optimistic.
	if hasExactTest(r, other, m) {
		lead := metrics.SignTestMargin(discordantPairs(r, other))

		// A lead of exactly this size must not exceed the margin through rounding.
		return float64(lead)/float64(len(r.measured())) + roundingTolerance
	}

	b := blocksOf(slices.Concat(sampleOf(r, m), sampleOf(other, m)))
	differences := withoutEachBlock(r, m, b)
	for i, x := range withoutEachBlock(other, m, b) {
		differences[i] -= x
	}
	return metrics.JackknifeMargin(differences)
}

// hasExactTest reports whether McNemar's exact test applies: it compares the accuracy of two classifiers on the same
// independent examples.
func hasExactTest(a, b *Result, m metrics.Metric) bool {
	if a.Task != tasks.SeqCls || m.Key != metrics.Accuracy {
		return false
	}

	examples, independent := sampleSize(a, m)
	if examples == 0 || independent < examples {
		return false
	}

	isSameExample := func(x, y *Outcome) bool { return x.cluster() == y.cluster() }
	return slices.EqualFunc(a.measured(), b.measured(), isSameExample)
}

// discordantPairs counts the examples that only one of two classifiers gets right.
func discordantPairs(a, b *Result) int {
	classes := a.allLabels()
	outcomesOfB := b.measured()

	count := 0
	for i, o := range a.measured() {
		truth := slices.Index(classes, o.class(a.Labels))
		aIsRight := o.predictedClass(classes) == truth
		bIsRight := outcomesOfB[i].predictedClass(classes) == truth
		if aIsRight != bIsRight {
			count++
		}
	}
	return count
}

// The jackknife estimates the variance of a score by dividing the records into blocks, and computing the score
// again with each block left out. maxBlocks limits the number of blocks, and so the cost.
const maxBlocks = 40

// blocks assigns each cluster of records to a block of the jackknife.
type blocks map[string]int

func blocksOf(outcomes []*Outcome) blocks {
	b := blocks{}
	for _, o := range outcomes {
		if _, known := b[o.cluster()]; !known {
			b[o.cluster()] = len(b) % maxBlocks
		}
	}
	return b
}

// cluster returns the ID of the outcome's cluster. Records in one cluster are correlated, so confidence intervals
// treat them as one sample. They have the same split_by value, the same prompt, or the same first text of a pair.
func (o *Outcome) cluster() string {
	_, _, _, hasPrompt := o.Example.Question()

	switch {
	case o.Example.SplitKey != "":
		return o.Example.SplitKey
	case hasPrompt:
		return o.question()
	case o.sharesText:
		return o.Example.Text
	}
	return o.Example.From
}

// withoutEachBlock returns the jackknife's replicates: the score with each block left out in turn. An undefined
// replicate is replaced by the score of the whole result.
func withoutEachBlock(r *Result, m metrics.Metric, b blocks) []float64 {
	measured := r.measured()
	overall := r.Scores().Values[m.Key]

	blockOf := make([]int, len(measured))
	for i, o := range measured {
		blockOf[i] = b[o.cluster()]
	}

	replicates := slices.Repeat([]float64{overall}, min(len(b), maxBlocks))
	for block := range replicates {
		rest := Result{Task: r.Task, Labels: r.Labels, predictionsOnly: r.predictionsOnly}
		for i, o := range measured {
			if blockOf[i] == block {
				continue
			}

			// Scores computes all metrics, and those of generated text, such as ROUGE, are slow. Hide the generated
			// answers from it unless m is such a metric.
			kept := *o
			kept.Answered = o.Answered && m.OfAnswers
			rest.Outcomes = append(rest.Outcomes, kept)
		}

		if x, ok := rest.Scores().Values[m.Key]; ok {
			replicates[block] = x
		}
	}
	return replicates
}
