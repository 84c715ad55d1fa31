package data

import (
	"context"
	"slices"

	"carillon/data/schema"
	"carillon/job"
)

// Choose fills in a resolved recipe's unset keys: learning rate, batch, steps and lengths. The same data and
// base model give the same settings. It also mends a chat template whose answers would not end (chat.Template.WithEnd).
func (c *Corpus) Choose(ctx context.Context, spec job.Spec, base Model, env Env) (job.Spec, error) {
	spec, err := c.endTurns(spec, base.Tokenizer)
	if err != nil {
		return spec, err
	}
	heldOut := countHeldOut(c.examples)
	facts := job.Facts{Width: base.Width, Examples: c.Len() - heldOut}
	if isCut := func(x schema.Example) bool { return x.Type == schema.TypeText }; !spec.SamplePacking && !slices.ContainsFunc(c.examples, isCut) {
		facts.HeldOut = heldOut
	}
	if spec.Auto.Lengths {
		if base.ContextLength > 0 {
			spec.SequenceLen = min(spec.SequenceLen, base.ContextLength-spec.VirtualTokens())
			spec.LengthBuckets = []int{spec.SequenceLen}
		}
		if !spec.SamplePacking {
			rows, _, err := c.tokenizeRows(ctx, spec, base.Tokenizer, base.ContextLength, env)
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
	if len(facts.Lengths) > 0 { // even the shortest texts need a valid sequence_len
		longest := slices.Index(facts.Lengths, slices.Max(facts.Lengths))
		facts.Lengths[longest] = max(facts.Lengths[longest], minSequenceLen(base.Tokenizer))
	}
	spec = spec.Choose(facts)
	return spec, spec.CheckChosen()
}
