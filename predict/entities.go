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

// decode turns the logits [pre-tokens, labels] of an input into labels and entities. A word has the label of its first pre-token. The
// entities depend only on the text, so one may begin or end inside a word of in.Words.
func (wordPredictor) decode(in schema.Input, outputs []float64, labels []string) Prediction {
	p := Prediction{Words: in.WordsOrSplit()}
	byWord := schema.PreTokenize(p.Words)
	starts := startsOf(slices.Concat(byWord...), in.Text)

	continued := schema.ContinuedTags(labels)

	var tagged []taggedWord
	for _, preTokens := range byWord {
		for i, preToken := range preTokens {
			logits := outputs[:len(labels)]
			start := starts[0]
			outputs = outputs[len(labels):]
			starts = starts[1:]

			best := floats.MaxIdx(logits)
			probability := math.Exp(logits[best] - floats.LogSumExp(logits))
			if i == 0 {
				p.Labels = append(p.Labels, labels[best])
				p.Probabilities = append(p.Probabilities, probability)
				p.Outputs = append(p.Outputs, logits...)
			}

			last := len(tagged) - 1
			continues := last >= 0 && tagged[last].end == start && labels[best] == continued[tagged[last].tag]
			if !continues {
				tagged = append(tagged, taggedWord{tag: labels[best], start: start})
				last++
			}
			tagged[last].end = start + len(preToken)
			tagged[last].probabilities = append(tagged[last].probabilities, probability)
		}
	}

	p.Entities = entitiesOf(in.Text, tagged, labels)
	return p
}

// taggedWord is what the model takes for one word: adjacent pre-tokens that continue the tag of the first.
type taggedWord struct {
	tag           string
	start, end    int // byte offsets in the text
	probabilities []float64
}

func entitiesOf(text string, tagged []taggedWord, labels []string) []Entity {
	var tags []string
	for _, w := range tagged {
		tags = append(tags, w.tag)
	}

	entities := []Entity{}
	for _, s := range metrics.Spans(tags, labels) {
		var probabilities []float64
		for _, w := range tagged[s.From:s.To] {
			probabilities = append(probabilities, w.probabilities...)
		}

		start := tagged[s.From].start
		end := tagged[s.To-1].end
		mean := floats.Sum(probabilities) / float64(len(probabilities))

		entities = append(entities, Entity{
			Type:        s.Type,
			Text:        text[start:end],
			Start:       utf8.RuneCountInString(text[:start]),
			End:         utf8.RuneCountInString(text[:end]),
			Probability: math.Round(mean*1e4) / 1e4,
		})
	}
	return entities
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
