// Package groups computes one lane (micro-batch) of a task whose loss compares several rows, such as the chosen
// and the rejected answer in DPO. The rows of one example form a group; see tasks.Groups.
//
// A lane reads its rows from the tokenized dataset or, for GRPO, samples and grades them. Their forward pass gives the outputs y.
// The task's objectives.GroupLoss then computes w = d loss / d y on the host. This package calls w the weights, because the
// backward pass differentiates the weighted sum w·y, which by the chain rule has the same gradient as the loss. With
// in-batch negatives the loss needs the outputs of all lanes, so the caller gathers them between the two passes.
//
// The caller passes in a callback, yield, which can abort a lane by returning an error. Graders can fail too. An
// error from this package therefore does not always mean that the device is faulty.
package groups

import (
	"cmp"
	"encoding/json"
	"slices"

	"carillon/allreduce"
	"carillon/data/chat"
	"carillon/internal/tokenizer"
	"carillon/job/rng"
	"carillon/job/tasks"
	"carillon/model"
	"carillon/objectives"
	"carillon/objectives/grader"
	"carillon/shard"
)

// Objective holds the settings that all lanes of a job share. It is safe for concurrent use.
type Objective struct {
	Settings model.Settings

	// Tokenizer and Graders are needed only if the task samples answers.
	Tokenizer *tokenizer.Tokenizer
	Graders   grader.Set

	// References caches the outputs of the loss's reference model. It may be nil.
	References *References
}

// Lane holds the state of a lane between its forward and its backward pass.
type Lane struct {
	session  *model.Session
	dropout  rng.Key
	groups   []objectives.Group
	rows     []*objectives.Row // the rows that are run through the model
	batch    shard.Batch       // has those rows
	counters allreduce.Counters
	backward *model.Backward // nil if there are no rows, and after Free
	weighted bool            // whether backward has been given d loss / d y
}

// Forward runs the forward pass of a lane. It also computes the loss, except for a task with in-batch negatives,
// which needs BatchLoss. dropout is the random key for dropout; pass the zero value for a validation batch. yield
// is called before each block of the model, and an error from it aborts the lane.
func (o Objective) Forward(s *model.Session, b *shard.Batch, dropout rng.Key, yield func() error) (l *Lane, err error) {
	task := o.Settings.TaskType.Groups()
	l = &Lane{session: s, dropout: dropout, groups: groupsOf(b)}
	evaluation := dropout == rng.Key{}
	if o.Settings.TaskType.Example() == tasks.Prompt {
		if l.groups, err = o.Sample(s, b, evaluation, yield); err != nil {
			return nil, err
		}
	}

	l.layOut(o.Settings.TaskType)

	if task.Reference {
		reference := func(in shard.Batch) ([]float32, error) { return s.ReferenceOutputs(in, evaluation, yield) }
		if err := o.References.fill(s, b, l.groups, reference); err != nil {
			return nil, err
		}
	}

	if l.rows != nil {
		var outputs []float32
		if l.backward, outputs, err = s.StartRows(l.batch, dropout, yield); err != nil {
			return nil, err
		}
		l.eachRow(outputs, func(r *objectives.Row, y []float32) { r.Outputs = convert[float64](y) })
	}

	if !task.InBatch {
		l.counters = o.loss(l.groups)
	}
	return l, nil
}

func groupsOf(b *shard.Batch) []objectives.Group {
	groups := make([]objectives.Group, len(b.Groups))
	for i, g := range b.Groups {
		groups[i].Class = g.Class
		for _, r := range g.Rows {
			groups[i].Rows = append(groups[i].Rows, objectives.Row{Row: r})
		}
	}
	return groups
}

// rowsOf returns the rows of all groups, in order.
func rowsOf(groups ...objectives.Group) (rows []*objectives.Row) {
	for _, g := range groups {
		for i := range g.Rows {
			rows = append(rows, &g.Rows[i])
		}
	}
	return rows
}

// Sample returns num_generations graded answers for each prompt of a batch. In an evaluation it returns one greedy
// answer instead. Each answer's random numbers depend only on the seed, the answer's index and the prompt's position
// in the order of training examples, so every node would sample the same answers.
func (o Objective) Sample(s *model.Session, b *shard.Batch, evaluation bool, yield func() error) ([]objectives.Group, error) {
	c := o.Settings.Sampling(b.Len, evaluation)
	c.Yield = yield

	var prompts [][]int32
	for _, g := range b.Groups {
		prompts = append(prompts, g.Rows[0].Tokens)
		if !evaluation {
			for i := range c.Answers {
				c.Keys = append(c.Keys, rng.NewKey(o.Settings.Seed, rng.ForCompletions, g.Position, uint64(i)))
			}
		}
	}

	completions, err := s.Sample(prompts, c)
	if err != nil {
		return nil, err
	}

	answers := make([]grader.Answer, len(completions))
	for i, a := range completions {
		// The graders do not see the stop token, but the answer's row below keeps it.
		textTokens := a.Tokens
		if a.Ended {
			textTokens = a.Tokens[:len(a.Tokens)-1]
		}

		parser := chat.NewReasoningParser(o.Tokenizer, o.Settings.ReasoningTags, prompts[i/c.Answers])
		reasoning, text := parser.Decode(textTokens)

		answers[i] = grader.Answer{
			Completion: text,
			Reasoning:  reasoning,
			Ended:      a.Ended,
			Record:     json.RawMessage(b.Groups[i/c.Answers].Record),
		}
	}

	grades, err := o.Graders.Grade(answers, yield)
	groups := make([]objectives.Group, len(prompts))
	for i, grade := range grades {
		a := completions[i]
		g := &groups[i/c.Answers]
		prompt := prompts[i/c.Answers]
		row := shard.Row{Tokens: slices.Concat(prompt, a.Tokens), Start: int32(len(prompt)), Target: float32(grade.Reward)}

		g.Rows = append(g.Rows, objectives.Row{
			Row:       row,
			Reference: a.LogProbs,
			Scores:    grade.Scores,
			Ended:     a.Ended,
			Text:      answers[i].Completion,
		})
	}
	return groups, err
}

// layOut puts the rows into a batch. It skips a group of sampled answers whose rewards
// are all equal, because its gradient is zero.
func (l *Lane) layOut(task tasks.Task) {
	for _, g := range l.groups {
		if task.Example() != tasks.Prompt || g.HasSignal() {
			l.rows = append(l.rows, rowsOf(g)...)
		}
	}

	// When gradients are quantized on the device instead of the host, every lane has to leave a gradient there, even
	// if it is all zeros. So if all groups were skipped, compute the first one anyway.
	isTraining := l.dropout != rng.Key{}
	if l.rows == nil && l.session.QuantizesOnDevice() && isTraining {
		l.rows = rowsOf(l.groups[0])
	}

	var rows []shard.Row
	for _, r := range l.rows {
		rows = append(rows, r.Row)
	}
	l.batch = shard.PadRows(task, rows)
}

// eachRow calls the function use for each row, with the part of values that belongs to the row. values is a flattened
// [rows, width] matrix. For a task that generates text, the part covers only the answer.
func (l *Lane) eachRow(values []float32, use func(r *objectives.Row, values []float32)) {
	for i, r := range l.rows {
		width := len(values) / len(l.rows)
		rowValues := values[i*width:][:width]

		if l.session.Task().Generates() {
			// Each token of the answer is predicted at the position before it.
			rowValues = rowValues[r.Start-1 : len(r.Tokens)-1]
		}
		use(r, rowValues)
	}
}

// loss returns the loss and the metrics of groups, and sets the Gradient of their rows.
func (o Objective) loss(groups []objectives.Group) (c allreduce.Counters) {
	sums := objectives.OfGroups(o.Settings.Objective, groups)

	c[allreduce.Tokens] = int64(sums.Divisor)
	c[allreduce.Examples] = int64(len(groups))
	c[allreduce.Groups] = int64(len(groups))
	c.AddLoss(float32(sums.Loss))
	for i, x := range sums.Metrics {
		c[allreduce.FirstMetric+i] = allreduce.FixedPointLoss(float32(x))
	}
	return c
}

// BatchLoss computes a loss with in-batch negatives, given the batch and the Lane.Outputs of every lane. For each
// lane it returns the gradient with respect to those outputs, to be passed to Lane.SetWeights.
func (o Objective) BatchLoss(batches []shard.Batch, outputs [][]float32) ([][]float32, allreduce.Counters) {
	lanes := make([][]objectives.Group, len(batches))
	for i, y := range outputs {
		lanes[i] = groupsOf(&batches[i])
		for k, r := range rowsOf(lanes[i]...) {
			width := len(y) / batches[i].Rows
			r.Outputs = convert[float64](y[k*width:][:width])
		}
	}

	counters := o.loss(slices.Concat(lanes...))

	weights := make([][]float32, len(lanes))
	for i, groups := range lanes {
		for _, r := range rowsOf(groups...) {
			weights[i] = append(weights[i], convert[float32](r.Gradient)...)
		}
	}
	return weights, counters
}

// Counters returns the lane's loss and metrics. They are zero if BatchLoss computes the loss.
func (l *Lane) Counters() allreduce.Counters { return l.counters }

// Outputs returns the concatenated outputs of all rows, in the order of the batch that was passed to Forward.
func (l *Lane) Outputs() (all []float32) {
	for _, r := range rowsOf(l.groups...) {
		all = append(all, convert[float32](r.Outputs)...)
	}
	return all
}

// SetWeights sets the gradient of the loss with respect to the lane's outputs. weights has the same layout as the
// result of Outputs.
func (l *Lane) SetWeights(weights []float32) {
	for _, r := range rowsOf(l.groups...) {
		r.Gradient = convert[float64](weights[:len(r.Outputs)])
		weights = weights[len(r.Outputs):]
	}
}

// Backward returns the lane's backward pass, ready to run, or nil if the gradient is zero. If Free has discarded the
// activations, Backward first repeats the forward pass, which gives bit-identical results. This is gradient caching
// (Gao et al., 2021, https://arxiv.org/abs/2101.06983).
func (l *Lane) Backward() (_ *model.Backward, err error) {
	if l.weighted || l.rows == nil {
		return l.backward, nil
	}

	if l.backward == nil {
		if l.backward, _, err = l.session.StartRows(l.batch, l.dropout, nil); err != nil {
			return nil, err
		}
	}

	// A language model's outputs are the log-probabilities of the tokens.
	weights := make([]float32, l.batch.Rows*cmp.Or(l.session.Outputs(), l.batch.Len))
	l.eachRow(weights, func(r *objectives.Row, w []float32) { copy(w, convert[float32](r.Gradient)) })

	l.weighted = true
	return l.backward, l.backward.SetWeights(weights, l.targets())
}

// targets returns the lane's share of the number by which a step divides its gradient, or 0 if layOut may have skipped the lane.
func (l *Lane) targets() int64 {
	task := l.session.Task()

	switch {
	case task.Groups().InBatch:
		return int64(len(l.groups))
	case task.Example() == tasks.Prompt && !slices.ContainsFunc(l.groups, objectives.Group.HasSignal):
		return 0
	}
	return l.counters[allreduce.Tokens]
}

// Free releases the lane's activations. The outputs and their gradients are kept, so Backward can still be called.
func (l *Lane) Free() error {
	b := l.backward
	l.backward = nil
	l.weighted = false
	if b == nil {
		return nil
	}
	return b.Close()
}

func convert[To, From float32 | float64](x []From) []To {
	y := make([]To, len(x))
	for i, v := range x {
		y[i] = To(v)
	}
	return y
}
