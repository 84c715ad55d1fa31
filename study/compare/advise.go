package compare

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/dustin/go-humanize"
	"github.com/dustin/go-humanize/english"
)

// Advice recommends a method, or a baseline, and says why in two sentences.
type Advice struct {
	Method string `json:"method"`
	Reason string `json:"reason"`
	Saved  string `json:"saved,omitempty"` // directory of the recommended model
}

// minDifference is the smallest difference in quality that counts: half a point of accuracy, or half a percent
// of a loss. Table.better requires a larger difference if the scores are noisy.
const minDifference = 0.005

// On a small validation set, even a large difference is not significant. A row that is behind by more than these amounts
// is still not recommended.
const (
	largeScoreDifference    = 0.05 // relative to a perfect score
	largeRelativeDifference = 0.1  // relative to the worse value, for losses and rewards
)

// advise returns the table's recommendation. It recommends a baseline, such as the untuned model, if that is about as
// good as the best trained method, and exists as a model that the user can load. Otherwise it recommends a trained
// method that is about as good as the best, and cheap.
func (t Table) advise() Advice {
	best, ok := t.best()
	if !ok {
		return Advice{Reason: "No method could be run. The rows say why."}
	}

	_, baselines := t.split()
	unbeaten := slices.DeleteFunc(baselines, func(b Row) bool { return !t.aboutAsGood(b, best) })
	slices.SortStableFunc(unbeaten, t.bestFirst)
	if i := slices.IndexFunc(unbeaten, func(b Row) bool { return b.Saved != "" }); i >= 0 {
		b := unbeaten[i]
		reason := fmt.Sprintf("Take %s: its %s is %.4f, and no trained method is significantly better (the best, %s, has %.4f). "+
			"More data, more steps or another learning rate may change that.",
			b.Method, t.Metric, b.Quality, best.Method, best.Quality)
		return Advice{Method: b.Method, Reason: reason + t.unfinished(), Saved: b.Saved}
	}

	note := ""
	if len(unbeaten) > 0 {
		note = fmt.Sprintf(" But no trained method is significantly better than %s (%.4f), which needs no fine-tuning.",
			unbeaten[0].Method, unbeaten[0].Quality)
	}

	choice, why := t.choose()
	reason := fmt.Sprintf("Take %s: its %s %s.", choice.Method, t.Metric, why)
	reason += t.cost(choice) + t.drawbacks(choice) + note + t.uncertainLead(best) + t.unfinished()
	return Advice{Method: choice.Method, Reason: reason, Saved: choice.Saved}
}

// choose selects a method from the trained rows that are about as good as the best. It narrows them down in this
// order, and skips a criterion that no row meets:
//  1. The model clearly beats its baseline.
//  2. It forgets little.
//  3. If it generates text, it can be merged into a full model.
//
// The cheapest remaining row wins. The second result explains the choice. It is the end of a sentence that begins
// with the metric: for "Its accuracy is 0.9100", it is "is 0.9100".
func (t Table) choose() (choice Row, why string) {
	best, _ := t.best()
	trained, _ := t.split()

	nearBest := slices.DeleteFunc(t.bestOfEachMethod(), func(r Row) bool { return !t.aboutAsGood(r, best) })
	aboveBaseline := prefer(nearBest, func(r Row) bool { return r.Headline.Mark() == "" })
	lowForgetting := withoutForgetful(aboveBaseline)
	mergeable := prefer(lowForgetting, func(r Row) bool { return r.Merges || !t.Generates })
	choice = cheapest(mergeable)

	isBest := func(r Row) bool { return r.Method == best.Method }
	isRival := func(r Row) bool { return !isBest(r) && !t.better(best, r) }
	isCloseRival := func(r Row) bool { return !isBest(r) && t.aboutAsGood(r, best) }
	switch {
	case len(trained) == 1:
		return choice, fmt.Sprintf("is %.4f", choice.Quality)
	case !slices.ContainsFunc(trained, isRival):
		return choice, fmt.Sprintf("of %.4f is clearly the best of the trained methods", choice.Quality)
	case !slices.ContainsFunc(trained, isCloseRival):
		return choice, fmt.Sprintf("of %.4f is the best", choice.Quality)
	case isBest(choice):
		return choice, fmt.Sprintf("of %.4f is the best, though others are about as good", choice.Quality)
	}

	// Name the criterion that has eliminated the row with the best score.
	why = fmt.Sprintf("of %.4f is about as good as the best (%s, %.4f), and it ", choice.Quality, best.Method, best.Quality)
	switch {
	case !slices.ContainsFunc(aboveBaseline, isBest):
		return choice, why + "clearly beats " + choice.Headline.Baseline
	case !slices.ContainsFunc(lowForgetting, isBest):
		return choice, why + "forgets less"
	case !slices.ContainsFunc(mergeable, isBest):
		return choice, why + "can be merged"
	}
	return choice, why + "costs less"
}

// bestOfEachMethod returns the best trained row of each method, the best first. A method has several rows if it was
// tried with several settings, such as learning rates. Those cost about the same, so only their quality matters.
func (t Table) bestOfEachMethod() []Row {
	rows, _ := t.split()
	slices.SortStableFunc(rows, t.bestFirst)

	var best []Row
	for _, r := range rows {
		if !slices.ContainsFunc(best, func(b Row) bool { return b.method() == r.method() }) {
			best = append(best, r)
		}
	}
	return best
}

// prefer returns the rows that satisfy wanted. If no row does, it returns all rows.
func prefer(rows []Row, wanted func(Row) bool) []Row {
	if !slices.ContainsFunc(rows, wanted) {
		return rows
	}
	return slices.DeleteFunc(slices.Clone(rows), func(r Row) bool { return !wanted(r) })
}

// drawbacks describes the disadvantages of a choice.
func (t Table) drawbacks(choice Row) (text string) {
	if forgotten := valueOrZero(choice.Forgetting); forgotten > muchForgotten {
		text += fmt.Sprintf(" It shows forgetting: its loss on the watch dataset has grown by %.2f.", forgotten)
	}
	if !t.Generates || choice.Merges {
		return text
	}

	text += " It cannot be merged into its base model, which vLLM, llama.cpp and Ollama would need."
	ranked := t.bestOfEachMethod()
	if i := slices.IndexFunc(ranked, func(r Row) bool { return r.Merges }); i >= 0 {
		text += fmt.Sprintf(" For a merged model take %s (%.4f).", ranked[i].Method, ranked[i].Quality)
	}
	return text
}

// muchForgotten is the threshold for serious forgetting: an increase in the loss on the recipe's watch dataset, in
// nats per token.
const muchForgotten = 0.1

// withoutForgetful removes the rows that forget much more than the one that forgets least.
func withoutForgetful(rows []Row) []Row {
	lowest := math.Inf(1)
	for _, r := range rows {
		lowest = min(lowest, valueOrZero(r.Forgetting))
	}
	return prefer(rows, func(r Row) bool { return valueOrZero(r.Forgetting) <= max(lowest, 0)+muchForgotten })
}

// uncertainLead returns a sentence that names the rows over which the best has a large but insignificant lead, or "".
func (t Table) uncertainLead(best Row) string {
	trained, baselines := t.split()

	var names []string
	for _, r := range slices.Concat(baselines, trained) {
		if t.farAhead(best, r) && !t.better(best, r) {
			names = append(names, r.Method)
		}
	}

	if len(names) == 0 {
		return ""
	}
	return fmt.Sprintf(" The lead of %s over %s is large, but not significant on %d validation examples.",
		best.Method, english.WordSeries(names, "and"), t.Examples)
}

// unfinished returns a sentence that names the methods that were still learning at their last step, or "".
func (t Table) unfinished() string {
	var names []string
	for _, r := range t.Rows {
		if r.Unfinished && r.Failed == "" {
			names = append(names, r.Method)
		}
	}

	if len(names) == 0 {
		return ""
	}
	return fmt.Sprintf(" More steps may change the ranking, because %s had not converged.", english.WordSeries(names, "and"))
}

// split returns the successful rows: trained methods, and baselines.
func (t Table) split() (trained, baselines []Row) {
	for _, r := range t.Rows {
		switch {
		case r.Failed != "" || math.IsNaN(r.Quality):
			continue
		case r.Baseline:
			baselines = append(baselines, r)
		default:
			trained = append(trained, r)
		}
	}
	return trained, baselines
}

// compare orders rows by quality, the worst first.
func (t Table) compare(a, b Row) int { return a.score().Compare(b.score(), t.metric) }

// bestFirst orders rows by quality, the best first.
func (t Table) bestFirst(a, b Row) int { return t.compare(b, a) }

// better reports whether a is clearly better than b. The difference must exceed minDifference, the variation
// between seeds, and the sampling error of the validation set.
func (t Table) better(a, b Row) bool {
	if t.compare(a, b) <= 0 {
		return false
	}

	threshold := minDifference
	if !t.HigherIsBetter {
		threshold *= math.Abs(b.Quality)
	}

	seedNoise := (a.spread() + b.spread()) / 2
	samplingError := a.score().Margin(b.score(), t.metric)
	return math.Abs(a.Quality-b.Quality) > max(threshold, seedNoise, samplingError)
}

// farAhead reports whether a has a large lead over b, significant or not.
func (t Table) farAhead(a, b Row) bool {
	lead := t.metric.Gain(a.Quality, b.Quality)
	if perfect, ok := t.metric.Ceiling(); ok {
		return lead > largeScoreDifference*perfect
	}
	return lead > largeRelativeDifference*math.Abs(b.Quality)
}

// aboutAsGood reports whether the best row's lead over r is neither significant nor large.
func (t Table) aboutAsGood(r, best Row) bool { return !t.better(best, r) && !t.farAhead(best, r) }

// cheapest returns the row with the smallest file among those that are about as fast as the fastest.
func cheapest(rows []Row) Row {
	fastest := slices.MinFunc(rows, byTime)
	fast := prefer(rows, func(r Row) bool { return 0.9*r.Seconds <= fastest.Seconds })
	return slices.MinFunc(fast, func(a, b Row) int { return cmp.Compare(a.FileBytes, b.FileBytes) })
}

func byTime(a, b Row) int { return cmp.Compare(a.Seconds, b.Seconds) }

// cost returns a sentence on the choice's time and file size. It adds the slowest row's time if that is much longer.
func (t Table) cost(choice Row) string {
	text := fmt.Sprintf(" It took %.0f s", choice.Seconds)
	if choice.FileBytes > 0 {
		text += fmt.Sprintf(", and its result has %s", humanize.Bytes(uint64(choice.FileBytes)))
	}
	if slowest := slices.MaxFunc(t.Rows, byTime); slowest.Seconds > 2*choice.Seconds {
		text += fmt.Sprintf("; %s took %.0f s", slowest.Method, slowest.Seconds)
	}
	return text + "."
}
