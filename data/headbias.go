package data

import (
	"context"
	"math"
	"slices"

	"carillon/data/cache"
	"carillon/job/tasks"
	"carillon/shard"
)

// HeadBias returns the initial bias of a new classification head, or nil if it is all zeros. The bias makes the head predict
// the label frequencies of the training set, with add-one smoothing. Without it, training spends its first steps on learning
// these frequencies, and with many rare labels it may learn nothing else (Lin et al. 2017, "Focal Loss for Dense Object
// Detection", section 3.3).
func (t *Tokenized) HeadBias(ctx context.Context) ([]float32, error) {
	counts, err := cache.Value(t.cache(), t.key("labels"), func() (c labelCounts, _ error) {
		c.Labels = make([]float64, len(t.settings.Labels))
		err := t.EachRow(ctx, "counting the labels", func(_ int, row Row) error {
			c.add(row.Example, t.pools)
			return nil
		})
		return c, err
	})
	if err != nil {
		return nil, err
	}
	return counts.bias(t.settings.TaskType, t.settings.ClassWeights), nil
}

// labelCounts holds the expected count of each label in an epoch, and the number of rows in an epoch.
type labelCounts struct {
	Labels []float64
	Rows   float64
}

func (c labelCounts) bias(task tasks.Task, classWeights []float64) []float32 {
	var odds []float64
	if task == tasks.MultiLabel {
		for _, k := range c.Labels {
			odds = append(odds, (k+1)/(max(0, c.Rows-k)+1))
		}
	} else {
		odds = relativeFrequencies(c.Labels, classWeights)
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

// add counts a training row. With weighted sampling, it counts as often as an epoch draws it on average.
func (c *labelCounts) add(row shard.Example, pools []shard.Pool) {
	if row.Validation {
		return
	}

	draws := 1.0
	if pools != nil {
		draws = float64(pools[row.Pool].Draws) / float64(pools[row.Pool].Examples)
	}

	c.Rows += draws
	for _, class := range row.Labels {
		if class != shard.Ignore {
			c.Labels[class] += draws
		}
	}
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
