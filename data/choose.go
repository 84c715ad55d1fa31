package data

import (
	"context"
	"fmt"
	"slices"

	"carillon/data/schema"
	"carillon/internal/tokenizer"
	"carillon/job"
)

// Choose fills in a resolved recipe's unset keys: learning rate, batch, steps and lengths. The same data and
// base model give the same settings. It also fixes a chat template whose answers would not end (chat.Template.WithEnd).
func (c *Corpus) Choose(ctx context.Context, spec job.Spec, base Model, env Env) (job.Spec, error) {
	spec, err := c.endTurns(spec, base.Tokenizer)
	if err != nil {
		return spec, err
	}
	validation := countValidation(c.examples)
	facts := job.Facts{Width: base.Width, Examples: c.taskExamples(spec), NewEncoderHead: base.NewEncoderHead}
	facts.Pairs = slices.ContainsFunc(c.examples, func(x schema.Example) bool { return x.Text2 != "" })
	isPlainText := func(x schema.Example) bool { return x.Type == schema.TypeText }
	if !spec.SamplePacking && !slices.ContainsFunc(c.examples, isPlainText) {
		facts.Validation = validation
	}
	if spec.Auto.Lengths && base.ContextLength > 0 {
		room := base.ContextLength - spec.VirtualTokens()
		if spec.VirtualTokens() > 0 && room < minSequenceLen(base.Tokenizer) {
			return spec, fmt.Errorf(
				"num_virtual_tokens %d leaves no room for a text in the base model's context of %d tokens; use fewer",
				spec.VirtualTokens(), base.ContextLength)
		}
		if spec.MaxCompletionLength > 0 && room-spec.MaxCompletionLength < minSequenceLen(base.Tokenizer) {
			return spec, fmt.Errorf("max_completion_length %d leaves no room for a prompt in the base model's %d tokens; use fewer",
				spec.MaxCompletionLength, room)
		}
		spec.SequenceLen = min(spec.SequenceLen, room-spec.MaxCompletionLength)
		spec.LengthBuckets = []int{spec.SequenceLen}
	}
	if err := c.measure(ctx, spec, base.Tokenizer, env, &facts); err != nil {
		return spec, err
	}
	if spec, err = c.fitReplayed(ctx, spec.Choose(facts), spec, base.Tokenizer, env); err != nil {
		return spec, err
	}
	return spec, spec.CheckChosen()
}

// measure fills in the length of each example and of the longest target, after the spec's limits have dropped or truncated
// what is too long. It does nothing if no length is to be chosen.
func (c *Corpus) measure(ctx context.Context, spec job.Spec, tok *tokenizer.Tokenizer, env Env, f *job.Facts) error {
	needsTarget := spec.TaskType.Accepts("max_target_length") && spec.MaxTargetLength == 0
	if spec.SamplePacking || !spec.Auto.Lengths && !needsTarget {
		return nil
	}
	rows, report, err := c.tokenizeRows(ctx, spec, tok, 0, env) // a sequence_len beyond the model's context is refused later
	if err != nil {
		return err
	}
	var lengths []int
	for _, x := range rows {
		lengths = append(lengths, len(x.Tokens))
		if spec.TaskType.HasGroups() {
			var group []int
			for _, row := range x.Rows(spec.TaskType) {
				group = append(group, len(row.Tokens))
			}
			f.Groups = append(f.Groups, group)
		}
	}
	longest := slices.Index(lengths, slices.Max(lengths))
	lengths[longest] = max(lengths[longest], minSequenceLen(tok)) // even the shortest texts need a valid sequence_len
	f.Lengths, f.Target = lengths, report.LongestTarget
	return nil
}
