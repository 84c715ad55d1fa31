package translate

import (
	"slices"
	"strconv"
)

// interleaves reports whether LLaMA-Factory draws from its datasets by probability, instead of concatenating them.
func (r *recipe) interleaves() bool {
	return slices.Contains([]string{"interleave_under", "interleave_over"}, textOf(r.top.from["mix_strategy"])) &&
		len(namesOf(r.top.from["dataset"])) > 1
}

// fractions returns the fraction of each dataset: interleave_probs, or else the same for all. It is nil if they are invalid.
func (r *recipe) fractions() (all []float64) {
	n := len(namesOf(r.top.from["dataset"]))
	if r.top.from["interleave_probs"] == nil {
		return slices.Repeat([]float64{1 / float64(n)}, n)
	}
	for _, text := range namesOf(r.top.from["interleave_probs"]) {
		fraction, err := strconv.ParseFloat(text, 64)
		all = append(all, fraction)
		if err != nil || !(fraction > 0 && fraction <= 1) {
			return nil
		}
	}
	if len(all) != n {
		return nil
	}
	return all
}

// weigh gives the translated datasets their weights.
func (r *recipe) weigh(datasets []values) {
	for i, fraction := range r.fractions() {
		if r.interleaves() {
			datasets[i]["weight"] = fraction
		}
	}
}

func mixStrategy(k key) Note {
	switch {
	case k.interleaves():
		return Note{
			Fate: Kept, Here: "datasets[0].weight",
			Why: "the fractions are the same, but an epoch has as many examples as the datasets together",
		}
	case k.value == "interleave_under" || k.value == "interleave_over":
		return harmless("there is only one dataset")
	}
	return only("concat", "the strategy is unknown")(k)
}

func interleaveProbs(k key) Note {
	switch {
	case !k.interleaves():
		return harmless("no datasets are interleaved")
	case k.fractions() == nil:
		return refused("expected a probability above 0 for each dataset")
	}
	return partOf("datasets[0].weight")(k)
}
