package infer

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"carillon/allreduce"
	"carillon/job"
	"carillon/metrics"
	"carillon/model"
	"carillon/shard"
)

// Loss is the loss of many examples.
type Loss struct {
	Task     string  // the recipe's task_type
	Sum      float64 // nats, over all predicted tokens or classes; for a regression, squared errors
	Tokens   int64   // predicted: with a label, and after another token or hidden; for a classifier or a regression, the examples
	Bytes    int64   // causal_lm: bytes of text of these tokens
	Examples int64
	Correct  int64 // seq_cls: examples whose likeliest class is the right one

	// Of a classifier or a regression, for each example: its class or number, and the predicted one.
	Truth, Predicted []float64
	Labels           []string  // of the classes
	Scores           []float64 // of two classes: how much likelier the second one is, for each example

	Batches []BatchLoss // in the order of the evaluation
}

// BatchLoss is the part of a Loss that one batch adds.
type BatchLoss struct {
	Sum    float64
	Tokens int64
}

// Deviations returns how far each batch pulls the mean loss up or down, for metrics.Margin: the linearized
// terms of a ratio of two sums (Cochran, Sampling Techniques, 1977, section 2.11).
func (l Loss) Deviations() (all []float64) {
	meanTokens := float64(l.Tokens) / float64(len(l.Batches))
	for _, b := range l.Batches {
		all = append(all, (b.Sum-l.Mean()*float64(b.Tokens))/meanTokens)
	}
	return all
}

// Confusion counts a classifier's answers.
func (l Loss) Confusion() metrics.Confusion {
	return metrics.NewConfusion(len(l.Labels), l.Truth, l.Predicted)
}

// Mean returns the loss in nats per token or example, or the mean squared error of a
// regression.
func (l Loss) Mean() float64 { return l.Sum / float64(l.Tokens) }

// Accuracy returns the share of the examples whose likeliest class is the right one.
func (l Loss) Accuracy() float64 { return float64(l.Correct) / float64(l.Examples) }

// Perplexity returns e to the mean loss.
func (l Loss) Perplexity() float64 { return math.Exp(l.Mean()) }

// BitsPerByte returns the loss in bits per byte of predicted text, which can be
// compared between tokenizers.
func (l Loss) BitsPerByte() float64 { return l.Sum / math.Ln2 / float64(l.Bytes) }

// ErrNothingHeldOut is returned if there is nothing to evaluate.
var ErrNothingHeldOut = errors.New("nothing is held out: set val_set_size, or held_out of a data set")

// HeldOutLoss returns the loss on a set's held-out examples, in the plan's batches, as a
// run computes it. progress, unless it is nil, is called after each batch.
func (a *Model) HeldOutLoss(ctx context.Context, set *shard.Set, plan shard.Plan, progress func(done, total int)) (Loss, error) {
	if err := a.checkSet(set, plan); err != nil {
		return Loss{}, err
	}
	if _, err := a.Session(); err != nil {
		return Loss{}, err
	}
	var (
		loss     = Loss{Task: a.session().Task(), Labels: a.session().Labels()}
		counters allreduce.Counters
		batch    shard.Batch
		total    = set.EvalBatches(plan)
	)
	for j := range total {
		if err := ctx.Err(); err != nil {
			return Loss{}, err
		}
		set.EvalBatch(&batch, plan, j)
		if err := a.addBatch(&batch, &counters, &loss); err != nil {
			return Loss{}, fmt.Errorf("evaluation batch %d: %w", j, err)
		}
		if progress != nil {
			progress(j+1, total)
		}
	}
	if loss.Tokens == 0 {
		return Loss{}, ErrNothingHeldOut
	}
	// Summed in integers, as the nodes of a run do.
	loss.Sum = float64(counters[allreduce.Loss]) / (1 << 20)
	return loss, nil
}

// checkSet returns an error if the model cannot evaluate a set.
func (a *Model) checkSet(set *shard.Set, plan shard.Plan) error {
	if set.Vocab() > a.Config().Vocab {
		return fmt.Errorf("the data set has a vocabulary of %d, and the model of %d", set.Vocab(), a.Config().Vocab)
	}
	if task := set.Info().Task.String(); task != a.session().Task() {
		return fmt.Errorf("the data set is for task_type %s, and the model is for %s", task, a.session().Task())
	}
	return set.Check(plan)
}

// addBatch runs one batch and adds it to counters and loss.
func (a *Model) addBatch(b *shard.Batch, counters *allreduce.Counters, loss *Loss) error {
	if b.Real == 0 {
		return nil
	}
	in := model.InputOf(b)
	sum, outputs, err := a.session().Evaluate(in)
	if err != nil {
		return err
	}
	counters.AddLoss(sum)
	if counters[allreduce.BadLoss] > 0 {
		return fmt.Errorf("the loss is %v", sum)
	}
	loss.Tokens += b.Predicted()
	loss.Batches = append(loss.Batches, BatchLoss{float64(sum), b.Predicted()})
	loss.Bytes += a.predictedBytes(b)
	loss.Examples += a.examplesIn(b)
	loss.addOutputs(in, outputs)
	return nil
}

// addOutputs adds what a classifier or a regression has predicted for a batch.
func (l *Loss) addOutputs(in model.Input, outputs []float32) {
	for r, target := range in.Targets {
		n := len(outputs) / in.Rows
		if n == 0 || target == shard.Ignore {
			continue
		}
		if l.Task == job.Regression {
			l.Add(float64(math.Float32frombits(uint32(target))), float64(outputs[r]))
		} else {
			l.Add(float64(target), float64(model.Argmax(outputs[r*n:][:n])))
			if n == 2 {
				l.Scores = append(l.Scores, float64(outputs[r*n+1]-outputs[r*n]))
			}
		}
	}
}

// Add adds an example's class or number, and the predicted one.
func (l *Loss) Add(truth, predicted float64) {
	l.Truth, l.Predicted = append(l.Truth, truth), append(l.Predicted, predicted)
	if l.Task == job.SeqCls && truth == predicted {
		l.Correct++
	}
}

// examplesIn counts a batch's examples: its rows, or the examples packed into them.
func (a *Model) examplesIn(b *shard.Batch) (n int64) {
	if a.session().Task() != job.CausalLM {
		return int64(b.Real)
	}
	for row := range slices.Chunk(b.Mask, b.Len) {
		n += int64(slices.Max(row)) // the number of the row's last example
	}
	return n
}

// predictedBytes returns how many bytes of text the batch's predicted tokens are. It is 0
// except for causal_lm.
func (a *Model) predictedBytes(b *shard.Batch) (n int64) {
	if a.session().Task() != job.CausalLM {
		return 0
	}
	for i, label := range b.Labels {
		if i%b.Len != 0 && label != shard.Ignore && int(label) < len(a.tokenBytes) {
			n += int64(a.tokenBytes[label])
		}
	}
	return n
}
