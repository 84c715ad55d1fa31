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

// Watch compares the checkpoints of a training run with the model that it started from, on some records. That model reads each
// record once. For a language model, Watch caches the hidden states, not the logits, which are far larger.
type Watch struct {
	data    *Data
	start   *predict.Model // nil if the initial model has no head for the task
	before  *Result        // nil without start
	records *Result        // of a language model: which records are measured
	rows    []watchedRow
}

// watchedRow is a row of a language model's record.
type watchedRow struct {
	outcome int // the record's index
	in      shard.Batch
	at      []int     // the positions with a loss, counted from the row's end: a method's virtual tokens come first
	labels  []int32   // the token that is to be predicted at each
	states  []float32 // [len(at), d]: the hidden states of Watch.start there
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

// NewWatch prepares the comparison of m, and of other checkpoints of its run, with start. For a language model it takes
// records from all over the data, until they have maxTokens. For labels or numbers start may be nil.
func NewWatch(ctx context.Context, m, start *predict.Model, d *Data, maxTokens int) (w *Watch, err error) {
	w = &Watch{data: d, start: start}
	switch {
	case m.Task.PredictsTokens():
		err = w.takeRows(ctx, m, maxTokens)
	case start != nil:
		w.before, err = EvaluateData(ctx, start, d, Options{})
	}
	return w, err
}

// takeRows tokenizes the records for m, and runs the initial model on them.
func (w *Watch) takeRows(ctx context.Context, m *predict.Model, maxTokens int) error {
	m, err := forData(m, w.data)
	if err == nil {
		err = checkWatchable(m.Task, w.data)
	}
	if err != nil {
		return job.BadInput(err)
	}
	meter := lossMeter{model: m}
	tokens, err := predict.Tokenize(ctx, m, w.data.Examples)
	if err != nil {
		return job.BadInput(err)
	}
	w.records = &Result{Task: m.Task, Outcomes: newOutcomes(w.data)}
	w.chooseRows(meter, tokens, maxTokens)
	if len(w.rows) == 0 {
		first := w.records.Outcomes[0]
		return job.BadInput(fmt.Errorf("no record can be measured; the first, %s: %s", first.Example.From, first.LeftOut))
	}
	for i, row := range w.rows {
		if w.rows[i].states, err = row.statesOf(ctx, w.start); err != nil {
			return err
		}
	}
	return nil
}

func (w *Watch) chooseRows(l lossMeter, tokens []data.Tokens, maxTokens int) {
	target := min(job.PaddedLength(longest(tokens, func(x shard.Example) []int32 { return x.Labels })), l.model.Network.Context())
	for k, left := 0, maxTokens; k < len(tokens); k++ {
		i := shard.EvalOrder(k, len(tokens))
		o := &w.records.Outcomes[i]
		o.LeftOut = cmp.Or(o.LeftOut, tokens[i].LeftOut)
		if o.LeftOut == "" && left <= 0 {
			o.LeftOut = fmt.Sprint("beyond watch_tokens ", maxTokens)
		}
		rows := tokens[i].Rows
		for ; o.LeftOut == "" && len(rows) > 0 && left > 0; rows = rows[1:] {
			row := newWatchedRow(l, i, rows[0], target)
			w.rows = append(w.rows, row)
			left -= len(rows[0].Tokens)
			o.Tokens += len(row.labels)
			o.Bytes += len(l.model.Network.Tokenizer().DecodeText(row.labels))
		}
		o.Prediction.TextTruncated = tokens[i].Cut || len(rows) > 0
	}
}

func newWatchedRow(l lossMeter, outcome int, x shard.Example, target int) watchedRow {
	in, predicted := l.batchOf(x, target)
	if l.model.Task.Output() == tasks.NextTokens { // the last position predicts nothing
		predicted = append(predicted, shard.Ignore)
	}
	row := watchedRow{outcome: outcome, in: in}
	for i, label := range predicted {
		if label != shard.Ignore {
			row.at = append(row.at, len(predicted)-i)
			row.labels = append(row.labels, label)
		}
	}
	return row
}

// statesOf returns a model's hidden states for the row, [len(row.at), d].
func (row watchedRow) statesOf(ctx context.Context, m *predict.Model) (states []float32, err error) {
	session, err := m.Network.Session()
	if err = cmp.Or(ctx.Err(), err); err != nil {
		return nil, err
	}
	all, err := session.HiddenStates(row.in)
	if err != nil {
		return nil, err
	}
	width := m.Network.Weights().Config().Width
	for _, at := range row.at {
		states = append(states, all[len(all)-at*width:][:width]...)
	}
	return states, nil
}

// Drift measures a checkpoint.
func (w *Watch) Drift(ctx context.Context, m *predict.Model) (run.Drift, error) {
	f, err := w.Forgetting(ctx, m, Options{})
	return f.Drift, err
}

// forgettingOf is Drift with counts of the records. With o.Answers, m and the initial model also answer prompts.
func (w *Watch) Forgetting(ctx context.Context, m *predict.Model, o Options) (f run.Forgetting, err error) {
	var after *Result
	before := w.before
	if !m.Task.PredictsTokens() {
		after, err = EvaluateData(ctx, m, w.data, o)
	} else {
		before, after, f.KL, err = w.compareTokens(ctx, m)
		if err == nil && o.Answers > 0 && m.Task.Generates() && w.data.hasPrompts() {
			err = w.answer(ctx, m, m, after, o)
			if err == nil {
				err = w.answer(ctx, w.start, m, before, o)
			}
		}
	}
	if err != nil {
		return f, err
	}
	s := after.Scores()
	f.Records = s.Records
	f.Examples = s.Examples
	f.Tokens = s.Tokens
	f.Cut = s.Cut
	f.LeftOut = s.LeftOut
	f.Values = s.Values
	if before != nil {
		f.Before, f.LossChange = before.Scores().Values, lossChange(before, after)
		f.BaseBits, f.BeforeBits = m.BaseBits, w.start.BaseBits
	}
	return f, nil
}

// answer adds the answers of m to its result. They may be as long as those of the trained model.
func (w *Watch) answer(ctx context.Context, m, trained *predict.Model, r *Result, o Options) error {
	m, err := forData(m, w.data)
	if err != nil {
		return err
	}
	o.MaxNewTokens = max(trained.Input.AnswerLength, len(slices.MaxFunc(w.rows, byLabels).labels))
	return evaluateAnswers(ctx, m, r, o)
}

func byLabels(a, b watchedRow) int { return len(a.labels) - len(b.labels) }

// compareTokens returns the losses of the initial model and of a language model, and the KL divergence.
func (w *Watch) compareTokens(ctx context.Context, m *predict.Model) (before, after *Result, kl *metrics.Estimate, err error) {
	before, after, divergence := w.records.clone(), w.records.clone(), w.records.clone()
	for _, row := range w.rows {
		d, err := w.compareRow(ctx, m, row)
		if err == nil && d.KL-d.KL != 0 {
			err = fmt.Errorf("the KL divergence is %v", d.KL)
		}
		if err != nil {
			return nil, nil, nil, fmt.Errorf("%s: %w", after.Outcomes[row.outcome].Example.From, err)
		}
		before.Outcomes[row.outcome].Loss += d.OtherLoss
		after.Outcomes[row.outcome].Loss += d.Loss
		divergence.Outcomes[row.outcome].Loss += max(0, d.KL) // only rounding makes it negative
	}
	kl = new(divergence.losses().Estimate())
	kl.Low = max(0, kl.Low)
	return before, after, kl, nil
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

func (r *Result) clone() *Result {
	c := *r
	c.Outcomes = slices.Clone(r.Outcomes)
	return &c
}

// lossChange returns by how much the loss has grown on the records that both results have measured, or nil if there are none.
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
