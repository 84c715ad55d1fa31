package data

import (
	"math"
	"slices"

	"carillon/job/tasks"
	"carillon/shard"
)

// HeadBias returns the initial bias of a new classification head, or nil if it is all zeros. The bias makes the head predict
// the label frequencies of the training set, with add-one smoothing. Without it, training spends its first steps on learning
// these frequencies, and with many rare labels it may learn nothing else (Lin et al. 2017, "Focal Loss for Dense Object
// Detection", section 3.3).
func (t *Tokenized) HeadBias() []float32 {
	counts, rows := t.labelCounts()
	var odds []float64
	if t.settings.TaskType == tasks.MultiLabel {
		for _, k := range counts {
			odds = append(odds, (k+1)/(max(0, rows-k)+1))
		}
	} else {
		odds = relativeFrequencies(counts, t.settings.ClassWeights)
	}

	bias := make([]float32, len(odds))
	for i, x := range odds {
		// Rounding gives balanced classes a bias of exactly 0.
		bias[i] = float32(int(math.Round(1000*portableLog(x)))) / 1000
	}

	if !slices.ContainsFunc(bias, func(b float32) bool { return b != 0 }) {
		return nil
	}
	return bias
}

// labelCounts returns the expected count of each label in an epoch, and the number of rows in an epoch. With weighted
// sampling, each row counts as often as an epoch draws it on average.
func (t *Tokenized) labelCounts() (counts []float64, rows float64) {
	counts = make([]float64, len(t.settings.Labels))
	for _, row := range t.rows {
		if row.Validation {
			continue
		}

		draws := 1.0
		if t.pools != nil {
			draws = float64(t.pools[row.Pool].Draws) / float64(t.pools[row.Pool].Examples)
		}

		rows += draws
		for _, class := range row.Labels {
			if class != shard.Ignore {
				counts[class] += draws
			}
		}
	}
	return counts, rows
}

// relativeFrequencies returns (count+1) / (mean count+1) for each class, which is 1 if the classes are balanced. The counts
// are first multiplied by the class weights, if there are any, and rescaled to their original total.
func relativeFrequencies(counts, weights []float64) []float64 {
	weighted := slices.Clone(counts)
	for i, w := range weights {
		weighted[i] = float64(counts[i] * w)
	}

	var total, weightedTotal float64
	for i := range counts {
		total += counts[i]
		weightedTotal += weighted[i]
	}
	meanCount := total / float64(len(counts))

	frequencies := make([]float64, len(counts))
	for i, count := range weighted {
		if weightedTotal > 0 {
			count = count * total / weightedTotal
		}
		frequencies[i] = (count + 1) / (meanCount + 1)
	}
	return frequencies
}

// portableLog returns the natural logarithm of x > 0. Unlike math.Log it gives the same bits on every processor.
// For x = m·2^e it is e·ln 2 + 2·(z + z³/3 + z⁵/5 + …), with z = (m-1)/(m+1).
func portableLog(x float64) float64 {
	m, e := math.Frexp(x)
	z := (m - 1) / (m + 1) // from -1/3 to 0

	sum := 0.0
	power := z
	for k := 1.0; k < 36; k += 2 {
		sum += power / k
		power *= z * z
	}
	return float64(float64(e)*math.Ln2) + float64(2*sum)
}
