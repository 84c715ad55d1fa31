package metrics

// Term is what one record adds to a Ratio.
type Term struct {
	Sum, Weight float64

	// Cluster is an ID that correlated records share, such as those with the same split_by value. They count as one
	// observation in a confidence interval. It is "" for an independent record, which is a cluster of its own.
	Cluster string
}

// Ratio is a ratio of two sums over a sample of records, such as the loss per token or the false positive rate.
type Ratio []Term

// Totals returns the numerator and the denominator.
func (r Ratio) Totals() (sum, weight float64) {
	for _, t := range r {
		sum += t.Sum
		weight += t.Weight
	}
	return sum, weight
}

// Value returns the ratio.
func (r Ratio) Value() float64 {
	sum, weight := r.Totals()
	return sum / weight
}

// Influence returns how far each cluster of records moves the ratio up or down, to first order. The spread of these
// values gives the ratio's standard error (Cochran, Sampling Techniques, 1977, section 2.11 and chapter 9).
func (r Ratio) Influence() []float64 { return r.InfluenceOnDifference(nil) }

// InfluenceOnDifference returns how far each cluster moves r.Value() - other.Value(). A cluster may have records in
// both ratios.
func (r Ratio) InfluenceOnDifference(other Ratio) (all []float64) {
	index := map[string]int{}
	add := func(terms Ratio, sign float64) {
		sum, weight := terms.Totals()
		for _, t := range terms {
			if _, known := index[t.Cluster]; !known || t.Cluster == "" {
				index[t.Cluster] = len(all)
				all = append(all, 0)
			}
			all[index[t.Cluster]] += sign * (t.Sum - sum/weight*t.Weight) / weight
		}
	}

	add(r, 1)
	add(other, -1)
	return all
}

// Estimate returns the ratio with its 95 % confidence interval. With fewer than two clusters, Low and High equal Value.
func (r Ratio) Estimate() Estimate {
	value := r.Value()
	influence := r.Influence()
	margin := Margin(influence) * float64(len(influence))
	return Estimate{Value: value, Low: value - margin, High: value + margin}
}
