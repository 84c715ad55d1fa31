package model

import (
	"errors"
	"slices"
	"sync"

	"github.com/gomlx/compute"
	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/job/layout"
	"carillon/job/rng"
	"carillon/nn"
	"carillon/objectives"
	"carillon/shard"
)

// lossTerm is an auxiliary loss, such as a KL penalty. With it, a language model minimizes:
//
//	task's loss per token + weight · term's loss per token
//
// The term is computed not on the training data, but on a "general text": one of several texts that the base model has
// generated (generaltexts.go). For each training batch, one such text runs in a separate pass without dropout. The term
// affects only the gradient, and is not included in the reported loss.
type lossTerm struct {
	weight func(Settings) float64 // A weight of 0 turns the term off.
	// loss returns the loss [B, T] at each position, given the logits [B, T, V] of the model and of the base model.
	loss func(logits, base *Node) *Node
}

// lossTerms lists all auxiliary loss terms. Their gradients are added in this order.
var lossTerms = []lossTerm{
	{
		weight: func(s Settings) float64 { return s.KLWeight },
		loss:   objectives.KL,
	},
}

// terms holds the state of a session's auxiliary loss terms.
type terms struct {
	weights   []float64    // the weight of each of lossTerms
	shape     shard.Batch  // the batch shape of a general text
	passShape layout.Shape // that of its pass, with the method's virtual tokens
	base      *Session     // a session for the unmodified base model

	// texts returns the general texts. The first call moves the base model to the device, and generates them.
	texts func() ([]shard.Batch, error)
}

// addTerms sets up the auxiliary loss terms that the settings enable, if any. It moves nothing to the device.
func (s *Session) addTerms(settings Settings) error {
	var weights []float64
	for _, term := range lossTerms {
		weights = append(weights, term.weight(settings))
	}
	if !slices.ContainsFunc(weights, func(weight float64) bool { return weight > 0 }) {
		return nil
	}

	baseTask := task{name: s.task.name, bf16: s.task.bf16}.forArchitecture(s.model.arch)
	o, err := s.model.outline(noMethod{}, baseTask)
	if err != nil {
		return err
	}

	t := &terms{
		weights: weights,
		shape:   generalShape(s.Context()),
		base:    s.model.newSession(noMethod{}, baseTask, o),
	}
	t.passShape = s.task.rowsShape(t.shape, 1)
	t.texts = sync.OnceValues(func() ([]shard.Batch, error) {
		if err := s.model.moveFrozen(o.decls, baseTask.bf16); err != nil {
			return nil, err
		}
		return t.generateTexts(settings.KLTexts, settings.Seed)
	})

	s.terms = t

	// The unmodified base model needs all its parameters on the device as frozen weights, including the originals of
	// those that the method trains. So count its frozen bytes instead of this session's.
	s.frozenBytes = t.base.frozenBytes
	return nil
}

// keys returns, for each enabled term, the key that identifies the compiled programs of its pass. t may be nil.
func (t *terms) keys() (keys []programKey) {
	if t == nil {
		return nil
	}

	for i, weight := range t.weights {
		if weight > 0 {
			keys = append(keys, programKey{kind: gradients, Shape: t.passShape, term: i + 1})
		}
	}
	return keys
}

// openTerms opens a pass for each enabled term, and attaches it to b. The batch's random key selects the
// general text.
func (b *Backward) openTerms(batch shard.Batch, random rng.Key) error {
	s := b.session
	if s.terms == nil {
		return nil
	}

	texts, err := s.terms.texts()
	if err != nil {
		return err
	}
	choice := rng.NewKey(uint64(random[0])<<32|uint64(random[1]), rng.ForGeneralTexts).Uint32(0)
	text := texts[choice%uint32(len(texts))]

	logits, err := s.terms.logitsFor(b.pass, text)
	if err != nil {
		return err
	}

	// The step later divides the whole gradient by the number of target tokens in the training batches. Scale the term
	// as if the general text had as many tokens as this batch, so that it also ends up as a mean per token.
	batch.Task = s.task.name
	ratio := float64(batch.Predicted()) / float64(text.Predicted())

	for _, key := range s.terms.keys() {
		factor := float32(ratio * s.terms.weights[key.term-1])
		if err := b.openTerm(key, text, logits, factor); err != nil {
			return err
		}
	}
	return nil
}

func (b *Backward) openTerm(key programKey, text shard.Batch, baseLogits compute.Buffer, factor float32) error {
	r, err := b.session.startBatch(key, b.session.task.inRows(text), rng.Key{})
	if err != nil {
		return err
	}

	b.attach(r)

	r.fixed = append(r.fixed, baseLogits)
	return r.upload([]float32{factor}, shapes.Make(dtypes.Float32, 1))
}

// logitsFor returns the base model's logits [B, T, V] for a batch. The buffer belongs to the given pass, and stays on
// the device until that pass is closed.
func (t *terms) logitsFor(owner *pass, in shard.Batch) (logits compute.Buffer, err error) {
	err = t.base.runBatch(programKey{kind: allLogits}, in, func(r *pass) error {
		all, err := r.outputs()
		if err != nil {
			return err
		}

		logits = r.take(all[:1])[0]
		owner.live[logits] = true
		return nil
	})
	return logits, err
}

// termLoss builds the graph of an auxiliary loss term: its sum over the labeled tokens, multiplied by in.factor.
func (b *unitGraph) termLoss(p nn.Params, in runNodes) *Node {
	s := b.session
	key := b.key
	x, _ := s.task.hidden(s.model.arch, p, in.inputs)

	// Prompt tuning puts virtual tokens before the text. Keep only the text's positions, to match the base model's logits.
	text := AxisRange(x.Shape().Dim(1) - s.task.textOutputs(key.programKey))
	logits := s.model.arch.Logits(p, Slice(x, AxisRange(), text))
	tokenLosses := lossTerms[key.term-1].loss(logits, in.baseLogits)
	labels := Slice(in.output().Labels, AxisRange(), text)

	return Mul(objectives.SumLabeled(tokenLosses, labels), Reshape(in.factor))
}

// addTerms adds the memory of the terms' passes, which are open at the same time as the task's pass.
func (m *Memory) addTerms(s *Session) {
	for _, key := range s.terms.keys() {
		var term Memory
		term.measure(s, key)

		logits := 4 * int64(s.task.textOutputs(key)*s.model.config.Vocab)
		m.Activations += term.Activations + logits
		m.Unfused += term.Unfused + logits
		m.Kept += term.Kept + logits
	}
}

// closeTerms frees the memory of the terms' passes.
func (b *Backward) closeTerms() (err error) {
	for _, term := range b.terms {
		err = errors.Join(err, term.close())
	}
	return err
}
