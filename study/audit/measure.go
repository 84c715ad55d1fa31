package audit

import (
	"context"
	"fmt"

	"carillon"
	"carillon/data/schema"
	"carillon/data/swap"
	"carillon/eval"
	"carillon/predict"
)

// measurement holds the evaluations that an audit needs, from one model or from the model of each fold.
type measurement struct {
	results []*carillon.Result // the evaluation of each model
	untuned []*carillon.Result // the evaluations before fine-tuning; nil if no untuned model is available
	copies  [][]swapped        // for each record in results, its copies with swapped words

	// base is the name of the untuned model. If that model is not available, noBase says why.
	base, noBase string
}

// swapped is the evaluation of a counterfactual copy of a record, in which a word such as "he" has become "she".
type swapped struct {
	eval.Outcome
	old, new string // the replaced word and its replacement
}

// add evaluates a model on d. If o.By is set, it also evaluates the model as it was before fine-tuning. If lists is
// not nil, it also evaluates copies of the records in which the listed words are swapped.
func (all *measurement) add(ctx context.Context, m *predict.Model, d *eval.Data, o Options, lists *swap.Lists) error {
	result, err := eval.EvaluateData(ctx, m, d, eval.Options{})
	if err != nil {
		return err
	}
	all.results = append(all.results, result)

	if o.By != "" {
		if err := all.addUntuned(ctx, m, d); err != nil {
			return err
		}
	}

	if lists == nil {
		return nil
	}
	return all.addCopies(ctx, m, d, result, lists)
}

// addUntuned evaluates the model as it was before fine-tuning, or records why that model is not available.
func (all *measurement) addUntuned(ctx context.Context, m *predict.Model, d *eval.Data) error {
	base, err := predict.Untuned(ctx, m)
	if err != nil {
		all.noBase = err.Error()
		return ctx.Err()
	}

	result, err := eval.EvaluateData(ctx, base, d, eval.Options{})
	if err != nil {
		return fmt.Errorf("the untuned model: %w", err)
	}

	all.base = base.Name
	all.untuned = append(all.untuned, result)
	return nil
}

// addCopies makes copies with swapped words of each record that r has evaluated, and evaluates them too.
func (all *measurement) addCopies(ctx context.Context, m *predict.Model, d *eval.Data, r *carillon.Result, lists *swap.Lists) error {
	var examples []schema.Example
	copies := make([][]swapped, len(r.Outcomes))
	for i, o := range r.Outcomes {
		if o.LeftOut != "" {
			continue
		}
		for _, c := range lists.Copies(o.Example) {
			copies[i] = append(copies[i], swapped{old: c.Old, new: c.New})
			examples = append(examples, c.Example)
		}
	}

	var outcomes []eval.Outcome
	if len(examples) > 0 {
		result, err := eval.EvaluateData(ctx, m, d.Like(examples), eval.Options{})
		if err != nil {
			return err
		}
		outcomes = result.Outcomes
	}

	// The copies were evaluated as one flat list, in the order in which they were made.
	for _, ofRecord := range copies {
		for k := range ofRecord {
			ofRecord[k].Outcome = outcomes[k]
		}
		outcomes = outcomes[len(ofRecord):]
	}

	all.copies = append(all.copies, copies...)
	return nil
}
