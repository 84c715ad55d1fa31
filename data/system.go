package data

import (
	"context"
	"crypto/sha256"
	"iter"

	"carillon/data/schema"
	"carillon/job"
)

// SystemMessages counts the system messages of a dataset's prompts.
type SystemMessages struct {
	Prompts    int    // the conversations or instructions
	WithSystem int    // those that have a system message
	MostCommon string // the system message of most of them
	Count      int    // those that have MostCommon
}

// ForInference returns the system message that a new prompt gets, or "". A model that has also seen prompts without one needs none.
func (m SystemMessages) ForInference() string {
	if m.WithSystem < m.Prompts || 2*m.Count <= m.Prompts {
		return ""
	}
	return m.MostCommon
}

// SystemMessages counts the system messages of the conversations, or of the Alpaca prompts. It ignores replayed data and
// test_datasets.
func (c *Corpus) SystemMessages(ctx context.Context) (SystemMessages, error) {
	sources := c.report.Sources
	if len(sources) == 0 {
		return SystemMessages{}, nil
	}

	d := sources[0].Dataset
	isOwn := func(e entry) bool { return sources[e.origin.index].Validation == 0 }

	switch format := (job.InputFormat{Template: c.examples.template(d)}); {
	case format.IsChat():
		return c.examples.where(func(e entry) bool { return isOwn(e) && e.IsChat }).countSystemMessages(ctx, "")
	case format.Template == job.AlpacaPrompt && d.FieldSystem != "":
		return c.examples.where(isOwn).countSystemMessages(ctx, d.FieldSystem)
	}
	return SystemMessages{}, nil
}

// countSystemMessages reads the system messages from the named field, or from the conversations if field is "".
func (s exampleSet) countSystemMessages(ctx context.Context, field string) (SystemMessages, error) {
	return scan(ctx, s, "counting the system messages", field, func(examples iter.Seq[schema.Example]) (m SystemMessages) {
		counts := map[contentHash]int{}

		for x := range examples {
			m.Prompts++
			text := systemMessageOf(x, field)
			if text == "" {
				continue
			}

			sum := sha256.Sum256([]byte(text))
			key := contentHash(sum[:])
			m.WithSystem++
			counts[key]++
			if counts[key] > m.Count {
				m.MostCommon = text
				m.Count = counts[key]
			}
		}
		return m
	})
}

func systemMessageOf(x schema.Example, field string) string {
	if field != "" {
		text, _ := x.Record.Fields[field].(string)
		return text
	}

	if x.Messages[0].Role != "system" {
		return ""
	}
	return x.Messages[0].Content
}
