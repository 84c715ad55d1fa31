package data

import (
	"context"
	"slices"

	"carillon/data/tokenizer"
	"carillon/job"
)

// Base is what the settings that a recipe leaves open need to know of its base model.
type Base struct {
	Tokenizer *tokenizer.Tokenizer
	Context   int // longest sequence, in tokens; 0: no limit
	Width     int // of the hidden states; 0: not known
}

// Choose sets what a resolved recipe leaves open: learning rate, batch, steps and lengths. The same data and
// base model give the same settings.
func (c *Corpus) Choose(ctx context.Context, spec job.Spec, base Base, progress Progress) (job.Spec, error) {
	heldOut := countHeldOut(c.examples)
	facts := job.Facts{Width: base.Width, Examples: c.Len() - heldOut}
	if isCut := func(x Example) bool { return x.Type == TypeText }; !spec.SamplePacking && !slices.ContainsFunc(c.examples, isCut) {
		facts.HeldOut = heldOut
	}
	if spec.Open.Lengths {
		if base.Context > 0 {
			spec.SequenceLen = min(spec.SequenceLen, base.Context-spec.VirtualTokens())
			spec.LengthBuckets = []int{spec.SequenceLen}
		}
		if !spec.SamplePacking {
			rows, _, err := c.Tokenize(ctx, spec, base.Tokenizer, base.Context, progress)
			if err != nil {
				return spec, err
			}
			for _, x := range rows {
				n := len(x.Tokens)
				if spec.TaskType == job.Seq2SeqLM && spec.MaxTargetLength == 0 {
					n = max(n, len(x.Labels))
				}
				facts.Lengths = append(facts.Lengths, n)
			}
		}
	}
	spec = spec.Choose(facts)
	return spec, spec.CheckChosen()
}
