package translate

import (
	"slices"
	"strconv"
)

// interleaves reports whether LLaMA-Factory draws from its datasets by shares, instead of joining them.
func (r *recipe) interleaves() bool {
	return slices.Contains([]string{"interleave_under", "interleave_over"}, textOf(r.top.from["mix_strategy"])) &&
		len(namesOf(r.top.from["dataset"])) > 1
}

// shares returns the share of each dataset: interleave_probs, or else the same for all. It is nil if they are invalid.
func (r *recipe) shares() (all []float64) {
	n := len(namesOf(r.top.from["dataset"]))
	if r.top.from["interleave_probs"] == nil {
		return slices.Repeat([]float64{1 / float64(n)}, n)
	}
	for _, text := range namesOf(r.top.from["interleave_probs"]) {
		share, err := strconv.ParseFloat(text, 64)
		all = append(all, share)
		if err != nil || !(share > 0 && share <= 1) {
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
	for i, share := range r.shares() {
		if r.interleaves() {
			datasets[i]["weight"] = share
		}
	}
}

func mixStrategy(k key) Note {
	switch {
	case k.interleaves():
		return Note{
			Fate: Kept, Here: "datasets[0].weight",
			Why: "the shares are the same, but an epoch has as many examples as the datasets together",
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
	case k.shares() == nil:
		return refused("expected a share above 0 for each dataset")
	}
	return partOf("datasets[0].weight")(k)
}
