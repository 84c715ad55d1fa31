package compare

import (
	"context"
	"errors"
	"path/filepath"

	"carillon/feature"
	"carillon/job"
	"carillon/model"
	"carillon/shard"
)

// featureShare returns the trained share of all parameters. A classifier adds parameters to
// the model; an output layer may replace the base model's own.
func (c *comparison) featureShare(ctx context.Context, spec job.Spec, r feature.Result) (float64, error) {
	all := c.facts.Parameters + r.Trainable
	if r.Task == job.CausalLM || r.Task == job.Seq2SeqLM {
		facts, err := model.Inspect(ctx, spec)
		if err != nil {
			return 0, err
		}
		all = facts.Total
	}
	return float64(r.Trainable) / float64(all), nil
}

// trainFeature trains once in this process, and adds the result to the row. The first run
// encodes the texts for all.
func (c *comparison) trainFeature(ctx context.Context, spec job.Spec, row *Row) error {
	ctx, cancel := c.withBudget(ctx)
	defer cancel()
	spec.Store = filepath.Join(c.Out, "store")
	set, err := shard.Open(c.data.Path)
	if err != nil {
		return err
	}
	defer set.Close()
	s, err := feature.OpenSet(c.backend, spec, set, c.View.Progress)
	if err != nil {
		return err
	}
	r, err := s.Train(ctx)
	if err = errors.Join(err, s.Close()); err != nil {
		return err
	}
	return c.addFeature(ctx, spec, r, row)
}

func (c *comparison) addFeature(ctx context.Context, spec job.Spec, r feature.Result, row *Row) (err error) {
	quality := r.Loss
	if r.Task == job.SeqCls {
		quality = r.Accuracy
	}
	row.Gap, row.Trainable = r.Loss-r.TrainLoss, r.Trainable
	row.Seconds = max(row.Seconds, r.EncodeSeconds+r.FitSeconds)
	switch {
	case r.Encoded == 0: // all came from the cache
	case c.table.labelled:
		row.TokensPerSecond = float64(r.Encoded) / r.EncodeSeconds
	default:
		row.TokensPerSecond = float64(r.Tokens) / r.EncodeSeconds
	}
	if row.Share, err = c.featureShare(ctx, spec, r); err != nil {
		return err
	}
	row.Saved, row.Loss, row.deviations = r.Export, r.Loss, r.Deviations
	if c.table.Generates { // a new output layer can forget, too
		loss, neutral, err := c.evaluate(ctx, "", r.Export, spec)
		if err != nil {
			return err
		}
		c.addLosses(row, loss, neutral)
		quality = loss.Mean() // of the same examples as in the other rows
	}
	row.Runs = append(row.Runs, quality)
	row.FileBytes, err = weightBytes(r.Export)
	return err
}
