package metrics

import (
	"math"
	"slices"

	"gonum.org/v1/gonum/floats"
)

// minRelevantGain is the lowest gain (nDCG's graded relevance, here from 0 to 1) at which a document counts as relevant.
const minRelevantGain = 0.5

// OfRanking returns the ranking metrics of one query, given the score and the gain (0 to 1) of each document. It
// returns nil if no document is relevant, that is, if all gains are below 0.5.
//
// Each metric is the mean over all orders of tied documents, as in scikit-learn's nDCG (McSherry and Najork,
// 2008, "Computing information retrieval performance measures efficiently in the presence of tied scores").
func OfRanking(scores, gains []float64) Values {
	relevant := countRelevant(gains)
	if relevant == 0 {
		return nil
	}

	const depth = 10
	v := Values{}
	byScore := descending(scores)
	byGain := descending(gains)

	var dcg, ideal float64
	noneYet := 1.0 // the probability that no earlier document is relevant

	for rank, score := range byScore[:min(depth, len(scores))] {
		// Each document with this score is equally likely to have this rank, so use the mean of their gains.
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

		// isFirst is the probability that the first relevant document has this rank.
		tiedAbove := rank - slices.Index(byScore, score)
		isFirst := noneYet * countRelevant(tied) / (n - float64(tiedAbove))
		noneYet -= isFirst

		v[MRR10] += isFirst / float64(rank+1)
		v[Recall10] += countRelevant(tied) / n / relevant
		if rank == 0 {
			v[Accuracy1] = isFirst
			v[Recall1] = v[Recall10]
		}
	}

	v[NDCG10] = dcg / ideal
	v[Accuracy10] = 1 - noneYet
	return v
}

func countRelevant(gains []float64) float64 {
	return float64(floats.Count(func(gain float64) bool { return gain >= minRelevantGain }, gains))
}

func descending(x []float64) []float64 {
	sorted := slices.Sorted(slices.Values(x))
	slices.Reverse(sorted)
	return sorted
}
