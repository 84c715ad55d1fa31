package objectives

import (
	"math"

	"carillon/internal/floatbytes"
	"carillon/internal/parallel"
	"carillon/job"
	"carillon/job/tasks"
)

func init() {
	registerGroups(tasks.Embedding, onUnitVectors(inBatchNegatives))
	registerGroups(tasks.Similarity, onUnitVectors(squaredCosineError))
}

// onUnitVectors returns a loss that applies loss to the normalized embeddings. For each n in matryoshka_dims it
// adds the same loss on their first n dimensions (Kusupati et al., 2022, https://arxiv.org/abs/2205.13147,
// equation 1).
func onUnitVectors(loss GroupLoss) GroupLoss {
	return func(o job.Objective, groups []Group) Sums {
		width := len(groups[0].Rows[0].Outputs)
		s := normalized(loss, o, groups, width)
		for _, n := range o.MatryoshkaDims {
			if n < width {
				s.Loss += normalized(loss, o, groups, n).Loss
			}
		}
		return s
	}
}

// normalized applies a loss to the first n dimensions of each embedding, scaled to a unit vector.
func normalized(loss GroupLoss, o job.Objective, groups []Group, n int) Sums {
	scaleOf := func(r Row) float64 { return 1 / max(math.Sqrt(dot(r.Outputs[:n], r.Outputs)), 1e-12) }

	units := make([]Group, len(groups))
	for i, g := range groups {
		units[i].Class = g.Class
		for _, r := range g.Rows {
			unit := Row{Row: r.Row, Outputs: make([]float64, n), Gradient: make([]float64, n)}
			addScaled(unit.Outputs, scaleOf(r), r.Outputs[:n])
			units[i].Rows = append(units[i].Rows, unit)
		}
	}

	s := loss(o, units)

	// Backpropagate through the normalization, which removes the gradient's component along the unit vector.
	for i, g := range groups {
		for k, r := range g.Rows {
			unit := units[i].Rows[k]
			addScaled(unit.Gradient, -dot(unit.Gradient, unit.Outputs), unit.Outputs)
			addScaled(r.Gradient, scaleOf(r), unit.Gradient)
		}
	}
	return s
}

// inBatchNegatives is the contrastive loss of Henderson et al., 2017 (https://arxiv.org/abs/1705.00652, section 4.4;
// MultipleNegativesRankingLoss in sentence-transformers). The first row of a group is the anchor, and the other
// rows are its documents. Each anchor must score its positives higher than the other documents of all groups.
func inBatchNegatives(o job.Objective, groups []Group) (s Sums) {
	var documents []Row
	for _, g := range groups {
		documents = append(documents, g.Rows[1:]...)
	}
	labels := relevances(groups)

	losses := make([]float64, len(groups))
	hits := make([]float64, len(groups))
	slopes := make([][]float64, len(groups))

	// The first loop writes the gradients of the anchors, and the second loop those of the documents. Thus no two
	// goroutines write to the same row.
	parallel.Chunks(len(groups), 1, func(i, _ int) {
		anchor := groups[i].Rows[0]
		logits := make([]float64, len(documents))
		for j, d := range documents {
			logits[j] = dot(anchor.Outputs, d.Outputs) / o.Temperature
		}

		losses[i], slopes[i], hits[i] = softmaxLoss(logits, labels[i])
		for j, d := range documents {
			addScaled(anchor.Gradient, slopes[i][j]/o.Temperature, d.Outputs)
		}
	})

	parallel.Chunks(len(documents), 1, func(j, _ int) {
		for i, g := range groups {
			addScaled(documents[j].Gradient, slopes[i][j]/o.Temperature, g.Rows[0].Outputs)
		}
	})

	for i := range groups {
		s.add(losses[i], 1, hits[i])
	}
	return s
}

// relevances labels every document of the batch for every anchor, as [anchors][documents].
//
// Another group's document may happen to be a correct match for an anchor, and must not be trained as a negative.
// Such false negatives are labeled as masked. Two groups are related if they share the anchor text or the class, so a
// group is also related to itself. A document is a false negative if its text equals the anchor or a positive of a
// related group.
func relevances(groups []Group) [][]relevance {
	// Number the texts from 1, so that equal texts have the same number.
	numbers := map[string]int{}
	texts := make([][]int, len(groups))
	for i, g := range groups {
		for _, r := range g.Rows {
			text := string(floatbytes.Of(r.Tokens))
			if numbers[text] == 0 {
				numbers[text] = len(numbers) + 1
			}
			texts[i] = append(texts[i], numbers[text])
		}
	}

	all := make([][]relevance, len(groups))
	for i, current := range groups {
		// Mask the anchors and positives of the related groups.
		byText := make([]relevance, len(numbers)+1)
		for k, g := range groups {
			sameAnchor := texts[k][0] == texts[i][0]
			sameClass := current.Class != 0 && g.Class == current.Class
			if !sameAnchor && !sameClass {
				continue
			}

			for row := range g.Rows {
				if row == 0 || g.Rows[row].Target > 0 {
					byText[texts[k][row]] = masked
				}
			}
		}

		// Give each document the label of its text: masked or negative. The loop above has masked the current group's
		// own positives too, so label those as positive here.
		for k, g := range groups {
			for row := 1; row < len(g.Rows); row++ {
				label := byText[texts[k][row]]
				if k == i && g.Rows[row].Target > 0 {
					label = positive
				}
				all[i] = append(all[i], label)
			}
		}
	}
	return all
}

// squaredCosineError is the squared difference between the cosine similarity of a group's two texts and the target
// score, which the second row holds (Reimers and Gurevych, 2019, https://arxiv.org/abs/1908.10084, section 3;
// CosineSimilarityLoss in sentence-transformers).
func squaredCosineError(_ job.Objective, groups []Group) (s Sums) {
	for _, g := range groups {
		a := g.Rows[0]
		b := g.Rows[1]
		off := dot(a.Outputs, b.Outputs) - float64(b.Target)

		addScaled(a.Gradient, 2*off, b.Outputs)
		addScaled(b.Gradient, 2*off, a.Outputs)
		s.add(float64(off*off), 1)
	}
	return s
}

// dot returns the dot product of a and b[:len(a)].
func dot(a, b []float64) (total float64) {
	for i, x := range a {
		total += float64(x * b[i])
	}
	return total
}

// addScaled adds factor·x to dst[:len(x)].
func addScaled(dst []float64, factor float64, x []float64) {
	for i, v := range x {
		dst[i] += float64(factor * v)
	}
}
