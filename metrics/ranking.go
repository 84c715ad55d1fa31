package metrics

import (
	"math"
	"slices"

	"gonum.org/v1/gonum/floats"
)

// Relevant is the lowest gain of a document that counts as a right answer.
const Relevant = 0.5

// OfRanking scores the order that scores give to the documents of one query, whose gains are from 0 to 1. It is nil if none is
// Relevant. For documents with equal scores each metric is the mean over all their orders (McSherry and Najork, 2008,
// "Computing information retrieval performance measures efficiently in the presence of tied scores"), as in scikit-learn's nDCG.
func OfRanking(scores, gains []float64) Values {
	relevant := countRelevant(gains)
	if relevant == 0 {
		return nil
	}
	const depth = 10
	v := Values{}
	byScore := descending(scores)
	byGain := descending(gains)
	dcg, ideal, noneYet := 0.0, 0.0, 1.0 // the last is the probability that no earlier document is relevant
	for rank, score := range byScore[:min(depth, len(scores))] {
		var tied []float64
		for i, gain := range gains {
			if scores[i] == score {
				tied = append(tied, gain)
			}
		}
		n := float64(len(tied))
		discount := math.Log2(float64(rank + 2))
		dcg += floats.Sum(tied) / n / discount
		ideal += byGain[rank] / discount
		isFirst := noneYet * countRelevant(tied) / (n - float64(rank-slices.Index(byScore, score)))
		noneYet -= isFirst
		v[MRR10] += isFirst / float64(rank+1)
		v[Recall10] += countRelevant(tied) / n / relevant
		if rank == 0 {
			v[Accuracy1], v[Recall1] = isFirst, v[Recall10]
		}
	}
	v[NDCG10], v[Accuracy10] = dcg/ideal, 1-noneYet
	return v
}

func countRelevant(gains []float64) float64 {
	return float64(floats.Count(func(gain float64) bool { return gain >= Relevant }, gains))
}

func descending(x []float64) []float64 {
	sorted := slices.Sorted(slices.Values(x))
	slices.Reverse(sorted)
	return sorted
}
