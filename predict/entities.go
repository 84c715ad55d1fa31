package predict

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"unicode/utf8"

	"gonum.org/v1/gonum/floats"

	"carillon/data/schema"
	"carillon/metrics"
)

// Entity is a span of words with one type, as the token-classification pipeline of transformers finds it with
// aggregation_strategy="first". If the labels do not mark entities, as with parts of speech, each word is an
// Entity.
type Entity struct {
	Type        string  `json:"type"` // the label without its prefix, such as PER for B-PER and I-PER
	Text        string  `json:"text"`
	Start       int     `json:"start"`       // offset in the input, in characters (not bytes)
	End         int     `json:"end"`         // offset after the last character
	Probability float64 `json:"probability"` // mean probability of the words' labels, to four decimals
}

// wordPredictor predicts a label for each word.
type wordPredictor struct{ withHead }

// decode turns the logits [words, labels] of an input into labels and entities.
func (wordPredictor) decode(in schema.Input, outputs []float64, labels []string) Prediction {
	p := Prediction{Words: in.WordsOrSplit(), Entities: []Entity{}, Outputs: outputs}
	for logits := range slices.Chunk(outputs, len(labels)) {
		best := floats.MaxIdx(logits)
		p.Labels = append(p.Labels, labels[best])
		p.Probabilities = append(p.Probabilities, math.Exp(logits[best]-floats.LogSumExp(logits)))
	}

	starts := startsOf(p.Words, in.Text)
	for _, s := range metrics.Spans(p.Labels, labels) {
		startByte := starts[s.From]
		endByte := starts[s.To-1] + len(p.Words[s.To-1])
		text := in.Text[startByte:endByte]
		start := utf8.RuneCountInString(in.Text[:startByte])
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

func (wordPredictor) describe(p Prediction, _ []string) string {
	var all []string
	for _, e := range p.Entities {
		all = append(all, fmt.Sprintf("%s %q (%.4f)", e.Type, e.Text, e.Probability))
	}
	return listOrNone(all)
}

func (wordPredictor) fields(p Prediction, _ []string) []Field {
	return []Field{{Name: "words", Value: p.Words}, {Name: "prediction", Value: p.Labels}, {Name: "entities", Value: p.Entities}}
}

// startsOf returns the byte offset of each word in the text, or nil if a word is missing.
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
