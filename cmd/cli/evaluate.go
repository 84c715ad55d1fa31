package cli

import (
	"context"
	"fmt"
	"io"

	"carillon/data"
	"carillon/feature"
	"carillon/feature/words"
	"carillon/job"
	"carillon/model/backend"
	"carillon/model/infer"
	"carillon/predict"
	"carillon/shard"
)

// evaluation is the data on which eval evaluates models.
type evaluation struct {
	evalFlags
	backend *backend.Backend
	spec    job.Spec     // with what the recipe leaves to the data
	corpus  *data.Corpus // nil: the data is in the file shard
	parts   []data.Part  // with --by
}

// partLoss is the loss on a part of the examples.
type partLoss struct {
	value string // of the field that --by names
	loss  infer.Loss
}

// evaluate evaluates the adapters, or the base model if there are none. Classifiers of
// method feature load a base model of their own, so they come last: one base model is in
// memory at a time.
func (e evaluation) evaluate(ctx context.Context, adapters []infer.Adapter) ([]evalRow, error) {
	if len(adapters) == 0 {
		adapters = []infer.Adapter{{}}
	}
	rows := make([]evalRow, len(adapters))
	var shared []*evalRow // adapters that share one base model
	for i, a := range adapters {
		rows[i].Adapter = a
		if !feature.IsClassifier(a.Dir) && !words.IsClassifier(a.Dir) {
			shared = append(shared, &rows[i])
		}
	}
	if len(shared) > 0 {
		if err := e.evaluateAdapters(ctx, shared); err != nil {
			return nil, err
		}
	}
	for i := range rows {
		var err error
		switch r := &rows[i]; {
		case feature.IsClassifier(r.Dir):
			err = e.evaluateFeature(ctx, r)
		case words.IsClassifier(r.Dir):
			err = e.evaluateWords(r)
		}
		if err != nil {
			return nil, err
		}
	}
	return rows, nil
}

// open reads the data, unless it is in a file already.
func (f evalFlags) open(ctx context.Context, be *backend.Backend, spec job.Spec) (e evaluation, err error) {
	e = evaluation{evalFlags: f, backend: be, spec: spec}
	if f.shard != "" {
		return e, nil
	}
	if e.corpus, e.spec, err = infer.ReadData(ctx, spec, nil); err == nil && f.by != "" {
		e.parts, err = e.corpus.HeldOutBy(ctx, spec, f.by)
	}
	return e, err
}

// evaluateFeature evaluates a classifier of method feature.
func (e evaluation) evaluateFeature(ctx context.Context, r *evalRow) (err error) {
	if r.loss, err = feature.HeldOutLoss(ctx, e.backend, r.Dir, e.corpus, e.spec, nil); err != nil {
		return err
	}
	return r.addParts(e.parts, func(c *data.Corpus) (infer.Loss, error) {
		return feature.HeldOutLoss(ctx, e.backend, r.Dir, c, e.spec, nil)
	})
}

// evaluateWords evaluates a bag of words.
func (e evaluation) evaluateWords(r *evalRow) error {
	c, err := words.Open(r.Dir)
	if err != nil {
		return err
	}
	loss := func(examples *data.Corpus) (infer.Loss, error) { return c.HeldOutLoss(examples.Labelled(c.Labels)) }
	if r.loss, err = loss(e.corpus); err != nil {
		return err
	}
	return r.addParts(e.parts, loss)
}

// addParts evaluates each part of the examples.
func (r *evalRow) addParts(parts []data.Part, evaluate func(*data.Corpus) (infer.Loss, error)) error {
	for _, p := range parts {
		loss, err := evaluate(p.Corpus)
		if err != nil {
			return r.wrap(fmt.Errorf("the examples with %s: %w", p.Value, err))
		}
		r.parts = append(r.parts, partLoss{p.Value, loss})
	}
	return nil
}

// evaluateAdapters evaluates adapters that share one base model.
func (e evaluation) evaluateAdapters(ctx context.Context, rows []*evalRow) error {
	var adapters []infer.Adapter
	for _, r := range rows {
		if r.Dir != "" {
			adapters = append(adapters, r.Adapter)
		}
	}
	s, err := infer.OpenAdapters(ctx, e.backend, "", adapters, e.spec)
	if err != nil {
		return err
	}
	defer s.Close()
	set, err := e.openSet(ctx, s, e.corpus)
	if err != nil {
		return err
	}
	defer set.Close()
	for _, r := range rows {
		if err := e.evaluateAdapter(ctx, s, r, set); err != nil {
			return r.wrap(err)
		}
	}
	return nil
}

// openSet opens the tokenized data.
func (e evaluation) openSet(ctx context.Context, s *infer.Adapters, c *data.Corpus) (*shard.Set, error) {
	if c == nil {
		return shard.Open(e.shard)
	}
	return s.BuildSet(ctx, c, e.spec, nil)
}

func (e evaluation) evaluateAdapter(ctx context.Context, s *infer.Adapters, r *evalRow, set *shard.Set) error {
	a, err := s.Get(r.Name)
	if err != nil {
		return err
	}
	if r.loss, err = a.HeldOutLoss(ctx, set, shard.PlanOf(e.spec), nil); err != nil {
		return err
	}
	if e.samples {
		r.answers, err = predict.Samples(ctx, a, set, e.answers)
	} else if e.answers > 0 {
		r.answers, err = predict.HeldOut(ctx, a, set, e.answers, infer.GenerationConfig{MaxNewTokens: e.maxNewTokens})
	}
	if err != nil {
		return err
	}
	return r.addParts(e.parts, func(c *data.Corpus) (infer.Loss, error) {
		part, err := e.openSet(ctx, s, c)
		if err != nil {
			return infer.Loss{}, err
		}
		defer part.Close()
		return a.HeldOutLoss(ctx, part, shard.PlanOf(e.spec), nil)
	})
}

// wrap names the adapter in an error, if it has a name.
func (r *evalRow) wrap(err error) error {
	if r.Name == "" {
		return err
	}
	return fmt.Errorf("adapter %s: %w", r.Name, err)
}

// partFacts returns the results of the parts as JSON fields, by value.
func partFacts(parts []partLoss) map[string]any {
	all := map[string]any{}
	for _, p := range parts {
		_, all[p.value] = describeLoss(p.loss)
	}
	return all
}

// writeParts writes a line for each part.
func writeParts(w io.Writer, field string, parts []partLoss) {
	width := 0
	for _, p := range parts {
		width = max(width, len(p.value))
	}
	for _, p := range parts {
		line, _ := describeLoss(p.loss)
		fmt.Fprintf(w, "  %s %-*s  %s\n", field, width, p.value, line)
	}
}
