package eval

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"unicode/utf8"

	"gonum.org/v1/gonum/floats"

	"carillon/data"
	"carillon/internal/data/schema"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/metrics"
	"carillon/run"
)

var _ = addScorer(tasks.TokenCls, wordScorer{})

// wordScorer scores a model that predicts a label for each word.
type wordScorer struct{ withLabelLists }

// Entity is a run of words with one type. It is what transformers' pipeline token-classification finds with
// aggregation_strategy="first". If the labels mark no entities, such as parts of speech, each word is one.
type Entity struct {
	Type        string  `json:"type"` // PER for the labels B-PER and I-PER
	Text        string  `json:"text"`
	Start       int     `json:"start"` // Text is the characters (not bytes) [Start, End) of the input's text
	End         int     `json:"end"`
	Probability float64 `json:"probability"` // the mean of its words', to four decimals
}

// headFor returns the head that a task needs.
func headFor(task tasks.Task, h *tokenHead) head {
	if task.HasHead() && !task.PerText() {
		return taggingHead{tokenHead: h}
	}
	return h
}

// taggingHead is a head whose compute returns values for each token. It reads the first token of each word. It truncates no
// text: a long one is read in several rows.
type taggingHead struct{ *tokenHead }

func (h taggingHead) outputs(ctx context.Context, env run.Env, inputs []schema.Input, format job.InputFormat) ([][]float64, []bool, error) {
	byInput, err := data.TokenizeWords(h.tok, format.Limit(h.context), inputs)
	if err != nil {
		return nil, nil, err
	}
	rows := slices.Concat(byInput...)
	byRow := make([][]float64, len(rows))
	err = h.eachRow(ctx, env, rows, func(i int, values []float32, length int) {
		width := len(values) / length
		for _, at := range data.WordStarts(rows[i]) {
			byRow[i] = append(byRow[i], h.finish(values[at*width:][:width])...)
		}
	})
	if err != nil {
		return nil, nil, err
	}
	all := make([][]float64, len(inputs))
	for i, own := range byInput {
		all[i] = slices.Concat(byRow[:len(own)]...)
		byRow = byRow[len(own):]
	}
	return all, make([]bool, len(inputs)), nil
}

// decode makes a prediction of the logits [words, labels] of an input.
func (wordScorer) decode(in schema.Input, outputs []float64, labels []string) Prediction {
	p := Prediction{Words: in.WordsOrSplit(), Entities: []Entity{}, outputs: outputs}
	for logits := range slices.Chunk(outputs, len(labels)) {
		best := floats.MaxIdx(logits)
		p.Labels = append(p.Labels, labels[best])
		p.Probabilities = append(p.Probabilities, math.Exp(logits[best]-floats.LogSumExp(logits)))
	}
	starts := startsOf(p.Words, in.Text)
	for _, s := range spansOf(p.Labels, labels) {
		text := in.Text[starts[s.From] : starts[s.To-1]+len(p.Words[s.To-1])]
		start := utf8.RuneCountInString(in.Text[:starts[s.From]])
		mean := floats.Sum(p.Probabilities[s.From:s.To]) / float64(s.To-s.From)
		p.Entities = append(p.Entities, Entity{
			Type:        s.Type,
			Text:        text,
			Start:       start,
			End:         start + utf8.RuneCountInString(text),
			Probability: math.Round(mean*1e4) / 1e4,
		})
	}
	return p
}

// startsOf returns the byte at which each of a text's words starts, or nil if the text lacks one.
func startsOf(words []string, text string) (starts []int) {
	end := 0
	for _, word := range words {
		at := strings.Index(text[end:], word)
		if at < 0 {
			return nil
		}
		starts = append(starts, end+at)
		end += at + len(word)
	}
	return starts
}

// spansOf returns the entities that tags mark. If a model's labels mark none, each word is a span.
func spansOf(tags, labels []string) (all []metrics.Span) {
	if metrics.MarkEntities(labels) {
		return metrics.Entities(tags)
	}
	for i, tag := range tags {
		all = append(all, metrics.Span{Type: tag, From: i, To: i + 1})
	}
	return all
}

// loss returns the cross-entropy of an outcome's words, summed. It leaves out those with an unknown label.
func (wordScorer) loss(o *Outcome, labels []string) (sum float64, words int) {
	n := len(labels)
	for i, label := range o.labels {
		if class := slices.Index(labels, label); class >= 0 {
			sum += metrics.ExampleLoss(o.Prediction.outputs[i*n:][:n], float64(class))
			words++
		}
	}
	return sum, words
}

// constant gives every word the commonest label. For entities that is O, which finds none.
func (wordScorer) constant(r *Result) trivial {
	all := r.allLabels()
	counts := make([]float64, len(all))
	for _, o := range r.measured() {
		for _, label := range o.labels {
			counts[slices.Index(all, label)]++
		}
	}
	commonest := all[floats.MaxIdx(counts)]
	logits := make([]float64, len(r.Labels))
	for i := range logits {
		logits[i] = math.Log(counts[i] + pseudoCount)
	}
	same := r.withPredictions(func(o *Outcome) Prediction {
		return Prediction{Labels: slices.Repeat([]string{commonest}, len(o.labels)), outputs: slices.Repeat(logits, len(o.labels))}
	})
	evidence := []string{metrics.Usual(r.Task, r.Labels).Key}
	return trivial{
		name:     fmt.Sprintf("always answering %q", commonest),
		result:   same,
		evidence: evidence,
		ceiling:  crossEntropyCeiling(len(r.Labels)),
	}
}

func (t wordScorer) score(r *Result, s *metrics.Scores) { t.scorePredictions(r, s) }

func (wordScorer) scorePredictions(r *Result, s *metrics.Scores) {
	var truth, predicted [][]metrics.Span
	right := 0
	for _, o := range r.measured() {
		truth = append(truth, spansOf(o.labels, r.Labels))
		predicted = append(predicted, spansOf(o.Prediction.Labels, r.Labels))
		for i, label := range o.labels {
			s.Tokens++
			if label == o.Prediction.Labels[i] {
				right++
			}
		}
	}
	s.Labels, s.Tallies = metrics.TallySpans(truth, predicted)
	s.Values.Set(metrics.Accuracy, float64(right)/float64(s.Tokens))
	s.Values.Set(metrics.MacroF1, s.Tallies.MacroF1())
	if metrics.MarkEntities(r.Labels) {
		setMicroAverages(s, metrics.EntityF1)
	}
}

func (wordScorer) describe(p Prediction, _ []string) string {
	var all []string
	for _, e := range p.Entities {
		all = append(all, fmt.Sprintf("%s %q (%.4f)", e.Type, e.Text, e.Probability))
	}
	return listOrNone(all)
}

func (wordScorer) mistake(o *Outcome, labels []string) (expected, output string) {
	entities := func(tags []string) string {
		var all []string
		for _, s := range spansOf(tags, labels) {
			all = append(all, s.Type+" "+strings.Join(o.Example.Words[s.From:s.To], " "))
		}
		return shorten(listOrNone(all))
	}
	return entities(o.labels), entities(o.Prediction.Labels)
}

func (wordScorer) fields(p Prediction, _ []string) []newField {
	return []newField{{"words", p.Words}, {"prediction", p.Labels}, {"entities", p.Entities}}
}
