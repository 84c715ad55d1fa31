package feature

import (
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"slices"

	"carillon/internal/hub"
	"carillon/internal/safetensors"
	"carillon/job"
	"carillon/model"
	"carillon/model/export"
	"carillon/train/optim"
)

// An output layer is trained with Adam, from the base's own, in batches of headBatch
// tokens. The seed draws the order of each pass over the data. After a pass that lowers the
// validation loss the learning rate grows; any other pass is undone, and the rate divided by
// three, until it is below minRate.
const (
	headBatch = 256
	firstRate = 1e-3
	growth    = 1.5
	maxRate   = 0.03
	minRate   = 2e-5
	maxPasses = 40
)

// headTrainer is an output layer being trained.
type headTrainer struct {
	session *model.Session
	rows    *Vectors
	lossTokens

	w, m, v, grad, best []float32
	updates             uint64
	states              []float32 // a batch of rows
}

// trainOutputLayer trains an output layer, and writes it as an adapter.
func (t *training) trainOutputLayer(ctx context.Context) (r Result, err error) {
	h := &headTrainer{lossTokens: t.lossTokens(), states: make([]float32, headBatch*t.Base.Width)}
	if len(h.train) == 0 || len(h.validation) == 0 {
		return r, fmt.Errorf("there are %d tokens to train on and %d to validate on; expected two training examples or more", len(h.train), len(h.validation))
	}
	if err := t.checkMemory(len(h.labels)); err != nil {
		return r, err
	}
	if h.session, err = t.model.NewSession(t.Spec); err != nil {
		return r, err
	}
	defer h.session.Close()
	kind := fmt.Sprint("states, packed ", t.Spec.SamplePacking)
	if h.rows, err = t.vectors(kind, len(h.labels), func(from, to int) ([]float32, error) { return t.states(ctx, h.session.HiddenStates, from, to) }); err != nil {
		return r, err
	}
	defer h.rows.Close()
	if r.Summary, err = h.fit(ctx, t.Spec.Seed, t.Progress); err != nil {
		return r, fmt.Errorf("train an output layer: %w", err)
	}
	return t.saveOutputLayer(h, r)
}

func (t *training) saveOutputLayer(h *headTrainer, r Result) (_ Result, err error) {
	r.Trainable, r.Speed = len(h.w), t.speed
	if r.Loss, err = h.loss(h.train); err != nil {
		return r, err
	}
	info, p := export.AdapterInfo{Base: hub.Portable(t.Spec.BaseModel), BaseSHA256: hex.EncodeToString(t.Base.Hash[:]), Spec: t.Spec}, h.session.Params()[0]
	r.SHA256, err = export.Adapter(t.Out, info, []safetensors.Tensor{{Name: p.Name, Shape: p.Shape, Data: h.w}})
	return r, err
}

// fit trains until the validation loss stops improving, leaves the best weights in w, and says what it has gained.
func (h *headTrainer) fit(ctx context.Context, seed uint64, progress func(string, int, int)) (string, error) {
	h.w, h.best = h.session.Initial(), h.session.Initial()
	h.m, h.v, h.grad = make([]float32, len(h.w)), make([]float32, len(h.w)), make([]float32, len(h.w))
	first, err := h.loss(h.validation)
	best := first
	for pass, rate := 0, firstRate; err == nil && pass < maxPasses && rate >= minRate; pass++ {
		progress("fitting", pass, maxPasses)
		var loss float64
		if err = h.pass(ctx, h.order(seed, pass), rate); err == nil {
			loss, err = h.loss(h.validation)
		}
		if err == nil && loss < best {
			best, rate = loss, min(rate*growth, maxRate)
			copy(h.best, h.w)
		} else if err == nil {
			rate, err = rate/3, h.restoreBest()
		}
	}
	return fmt.Sprintf("a new output layer: loss %.4f -> %.4f on every tenth training example", first, best), cmp.Or(err, h.restoreBest())
}

// restoreBest restores the best weights, and resets Adam's moments.
func (h *headTrainer) restoreBest() error {
	copy(h.w, h.best)
	clear(h.m)
	clear(h.v)
	h.updates = 0
	return h.session.Upload(h.w)
}

// order returns the training rows in the random order of a pass.
func (h *headTrainer) order(seed uint64, pass int) []int {
	key := job.NewRandomKey(seed, job.ForExamples, job.HashName("output layer"), uint64(pass))
	order := slices.Clone(h.train)
	for i := len(order) - 1; i > 0; i-- {
		k := int(uint64(key.Uint32(uint64(i))) * uint64(i+1) >> 32)
		order[i], order[k] = order[k], order[i]
	}
	return order
}

// pass trains on each batch.
func (h *headTrainer) pass(ctx context.Context, order []int, rate float64) error {
	adam := optim.AdamW{Beta1: 0.9, Beta2: 0.999, Epsilon: 1e-8}
	for batch := range slices.Chunk(order, headBatch) {
		if err := ctx.Err(); err != nil {
			return err
		}
		if _, err := h.gradient(batch); err != nil {
			return err
		}
		adam.UpdateAll(h.w, h.grad, h.m, h.v, h.updates, rate, 1/float64(len(batch)))
		h.updates++
		if err := h.session.Upload(h.w); err != nil {
			return err
		}
	}
	return nil
}

// loss returns the mean loss of rows.
func (h *headTrainer) loss(rows []int) (sum float64, err error) {
	for batch := range slices.Chunk(rows, headBatch) {
		loss, err := h.gradient(batch)
		if err != nil {
			return 0, err
		}
		sum += loss
	}
	return sum / float64(len(rows)), nil
}

// gradient fills grad with a batch's gradient and returns its loss. A short batch is
// filled up with rows without a label, so that all batches have one shape.
func (h *headTrainer) gradient(batch []int) (float64, error) {
	width, labels := h.rows.Width(), slices.Repeat([]int32{-100}, headBatch)
	clear(h.states[len(batch)*width:])
	for i, row := range batch {
		h.rows.copy(row, h.states[i*width:][:width])
		labels[i] = h.labels[row]
	}
	loss, err := h.session.HeadGradient(h.states, labels, h.grad)
	if err == nil && loss-loss != 0 {
		err = fmt.Errorf("the loss of %d tokens is %v", len(batch), loss)
	}
	return float64(loss), err
}
