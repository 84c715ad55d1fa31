package data

import (
	"context"

	"carillon/data/chat"
	"carillon/data/schema"
)

// RenderedConversation returns the file and line of a plain text that a chat template has rendered, if most of the first texts of
// its dataset are such. Otherwise it returns "". dataset is its index among the recipe's datasets.
func (c *Corpus) RenderedConversation(ctx context.Context, template *chat.Template) (from string, dataset int, _ error) {
	const sampleSize = 100

	for _, origin := range c.examples.origins() {
		var sample exampleSet
		isChunk := false
		for _, e := range c.examples {
			if e.origin == origin && e.Type == schema.TypeText && !isChunk && len(sample) < sampleSize {
				sample = append(sample, e)
			}
			isChunk = e.Continued
		}

		texts, err := sample.load(ctx)
		if err != nil {
			return "", 0, err
		}

		var rendered []string
		for _, x := range texts {
			if template.HasRendered(x.Text) {
				rendered = append(rendered, x.From)
			}
		}
		if 2*len(rendered) > len(texts) {
			return rendered[0], origin.index, nil
		}
	}
	return "", 0, nil
}
