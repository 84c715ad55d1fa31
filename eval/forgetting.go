package eval

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"

	"carillon/data"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/metrics"
	"carillon/model"
	"carillon/predict"
	"carillon/run"
	"carillon/shard"
)

// Watch measures forgetting: it compares the checkpoints of a run with the run's initial model on some records.
// The initial model runs only once on each record. For a language model, Watch caches its last hidden states and
// recomputes the logits from them, because the logits would take far more memory.
type Watch struct {
	data        *Data
	start       *predict.Model // the initial model, or nil if it has no head for the task
	startResult *Result        // the initial model's result; nil for a language model, or if start is nil
	records     *Result        // the records on which a language model is measured
	rows        []watchedRow
}

// watchedRow is one row of tokens from a language model's record.
type watchedRow struct {
	outcome int // the record's index
	in      shard.Batch

	// fromEnd lists the positions that have a target token, as distances from the end of the row. Prompt tuning
	// prepends virtual tokens, so a position counted from the start could differ between the two models.
	fromEnd []int
	labels  []int32   // the target token at each position
	states  []float32 // [len(fromEnd), width]: the initial model's hidden states at these positions
}

// forgettingOf compares a language model with its base on all records.
func forgettingOf(ctx context.Context, m *predict.Model, d *Data) (f run.Forgetting, err error) {
	base, err := m.Base(ctx)
	if err != nil {
		return f, err
	}

	w, err := NewWatch(ctx, m, base, d, math.MaxInt)
	if err != nil {
		return f, err
	}
	return w.Forgetting(ctx, m, Options{})
}

// NewWatch prepares to compare m, and other checkpoints of its run, with the run's initial model, given as start.
// For a language model it takes a random sample of the records, up to maxTokens tokens. If the task predicts labels
// or numbers, start may be nil.
func NewWatch(ctx context.Context, m, start *predict.Model, d *Data, maxTokens int) (w *Watch, err error) {
	w = &Watch{data: d, start: start}
	switch {
	case m.Task.PredictsTokens():
		err = w.takeRows(ctx, m, maxTokens)
	case start != nil:
		w.startResult, err = EvaluateData(ctx, start, d, Options{})
	}
	return w, err
}

// takeRows tokenizes the records for m, and runs the initial model on them.
func (w *Watch) takeRows(ctx context.Context, m *predict.Model, maxTokens int) error {
	m, err := forData(m, w.data)
	if err != nil {
		return job.BadInput(err)
	}

	first := w.data.Examples[0]
	if m.Task.ComparesAnswers() {
		return job.BadInput(data.NotWatchable(first))
	}

	tokens, err := data.TokenizeWatched(ctx, w.data.Examples, m.Evaluated(), maxTokens)
	if err != nil {
		return job.BadInput(err)
	}

	w.records = &Result{Task: m.Task, Outcomes: newOutcomes(w.data)}
	w.setRows(lossMeter{model: m}, tokens)
	if len(w.rows) == 0 {
		return nothingMeasured(w.records)
	}

	for i, row := range w.rows {
		if w.rows[i].states, err = row.statesOf(ctx, w.start); err != nil {
			return err
		}
	}
	return nil
}

// setRows fills w.rows, and sets LeftOut for the records without a row.
func (w *Watch) setRows(l lossMeter, tokens []data.Tokens) {
	targetLen := l.targetLength(tokens)

	for i, record := range tokens {
		o := &w.records.Outcomes[i]
		o.LeftOut = cmp.Or(o.LeftOut, record.LeftOut)
		if o.LeftOut != "" {
			continue
		}

		o.Prediction.TextTruncated = record.Cut
		for _, x := range record.Rows {
			row := newWatchedRow(l, i, x, targetLen)
			w.rows = append(w.rows, row)
			o.Tokens += len(row.labels)
			o.Bytes += len(l.model.Network.Tokenizer().DecodeText(row.labels))
		}
	}
}

func newWatchedRow(l lossMeter, outcome int, x shard.Example, targetLen int) watchedRow {
	in, predicted := l.batchOf(x, targetLen)
	if l.model.Task.Output() == tasks.NextTokens {
		// Each position predicts the next token, so the last one has no label. Add a placeholder for it, so that
		// predicted ends where the row ends.
		predicted = append(predicted, shard.Ignore)
	}

	row := watchedRow{outcome: outcome, in: in}
	for i, label := range predicted {
		if label != shard.Ignore {
			row.fromEnd = append(row.fromEnd, len(predicted)-i)
			row.labels = append(row.labels, label)
		}
	}
	return row
}

// statesOf returns a model's hidden states at the positions that have a target token, as [len(row.labels), width].
func (row watchedRow) statesOf(ctx context.Context, m *predict.Model) (states []float32, err error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}

	session, err := m.Network.Session()
	if err != nil {
		return nil, err
	}

	all, err := session.HiddenStates(row.in)
	if err != nil {
		return nil, err
	}

	width := m.Network.Weights().Config().Width
	for _, distance := range row.fromEnd {
		offset := len(all) - distance*width
		states = append(states, all[offset:offset+width]...)
	}
	return states, nil
}

// Drift returns how far the checkpoint m has moved from the initial model.
func (w *Watch) Drift(ctx context.Context, m *predict.Model) (run.Drift, error) {
	f, err := w.Forgetting(ctx, m, Options{})
	return f.Drift, err
}

// Forgetting compares the checkpoint m with the initial model, and also counts the measured records. If options.Answers
// is set, both models generate answers, which are scored too.
func (w *Watch) Forgetting(ctx context.Context, m *predict.Model, options Options) (f run.Forgetting, err error) {
	c, err := w.compare(ctx, m, options)
	if err != nil {
		return f, err
	}
	before := c.before
	after := c.after
	f.KL = c.kl

	if options.Answers > 0 && m.Task.Generates() && w.data.hasPrompts() {
		// Both models must get the same length limit. It comes from the checkpoint and the reference answers.
		longestReference := len(slices.MaxFunc(w.rows, byLabels).labels)
		options.MaxNewTokens = max(m.Input.AnswerLength, longestReference)

		if err := w.answer(ctx, m, after, options); err != nil {
			return f, err
		}
		if err := w.answer(ctx, w.start, before, options); err != nil {
			return f, err
		}
	}

	s := after.Scores()
	f.Records = s.Records
	f.Examples = s.Examples
	f.Tokens = s.Tokens
	f.Cut = s.Cut
	f.LeftOut = s.LeftOut
	f.Values = s.Values

	if before != nil {
		f.Before = before.Scores().Values
		f.LossChange = lossChange(before, after)
		f.BaseBits = m.BaseBits
		f.BeforeBits = w.start.BaseBits
	}
	return f, nil
}

// answer generates answers with m, which is the initial model or a checkpoint, and stores them in r.
func (w *Watch) answer(ctx context.Context, m *predict.Model, r *Result, options Options) error {
	adapted, err := forData(m, w.data)
	if err != nil {
		return err
	}
	return evaluateAnswers(ctx, adapted, r, options)
}

func byLabels(a, b watchedRow) int { return len(a.labels) - len(b.labels) }

// driftResults holds the results of the initial model and of a checkpoint on the same records.
type driftResults struct {
	before, after *Result           // before is nil if there is no initial model
	kl            *metrics.Estimate // the KL divergence per token; only for a language model
}

// compare evaluates the checkpoint m, and pairs its result with the initial model's result.
func (w *Watch) compare(ctx context.Context, m *predict.Model, options Options) (driftResults, error) {
	if m.Task.PredictsTokens() {
		return w.compareTokens(ctx, m)
	}

	after, err := EvaluateData(ctx, m, w.data, options)
	return driftResults{before: w.startResult, after: after}, err
}

// compareTokens computes the losses of the initial model and of the language model m, and their KL divergence.
func (w *Watch) compareTokens(ctx context.Context, m *predict.Model) (driftResults, error) {
	before := w.records.clone()
	after := w.records.clone()
	// The Loss fields of this copy hold the KL divergence, which is averaged per token in the same way as a loss.
	divergence := w.records.clone()

	for _, row := range w.rows {
		from := after.Outcomes[row.outcome].Example.From
		d, err := w.compareRow(ctx, m, row)
		if err != nil {
			return driftResults{}, fmt.Errorf("%s: %w", from, err)
		}
		if !isFinite(d.KL) {
			return driftResults{}, fmt.Errorf("%s: the KL divergence is %v", from, d.KL)
		}

		before.Outcomes[row.outcome].Loss += d.OtherLoss
		after.Outcomes[row.outcome].Loss += d.Loss
		divergence.Outcomes[row.outcome].Loss += max(0, d.KL) // Rounding can make the divergence negative.
	}

	kl := divergence.losses().Estimate()
	kl.Low = max(0, kl.Low)
	return driftResults{before: before, after: after, kl: &kl}, nil
}

func (w *Watch) compareRow(ctx context.Context, m *predict.Model, row watchedRow) (d model.Drift, err error) {
	states, err := row.statesOf(ctx, m)
	if err != nil {
		return d, err
	}

	start, err := w.start.Network.Session()
	if err != nil {
		return d, err
	}
	session, err := m.Network.Session()
	if err != nil {
		return d, err
	}

	return session.DriftFrom(start, states, row.states, row.labels)
}

// lossChange returns by how much the loss has grown on the records that both results have measured, or nil if
// there are none.
func lossChange(before, after *Result) *metrics.Estimate {
	change := after.clone()
	for i, o := range before.Outcomes {
		c := &change.Outcomes[i]
		c.Loss -= o.Loss
		c.LeftOut = cmp.Or(c.LeftOut, o.LeftOut)
	}

	if len(change.measured()) == 0 {
		return nil
	}
	return new(change.losses().Estimate())
}
