package model

import (
	"fmt"
	"strings"

	. "github.com/gomlx/gomlx/core/graph"

	"carillon/job"
	"carillon/nn"
)

// task is what a session does with its model, and the settings that change the graph.
type task struct {
	name       job.Task
	labels     []string  // a classifier's classes, by number
	outputs    int       // the head's outputs: one for each class, 1 for a regression, 0 for a language model
	weights    []float32 // seq_cls: factor of each class's loss; nil: 1
	scale      job.Scale // regression: the head predicts standardized targets
	newHead    bool      // regression: the base model's head is not known to have the targets' unit
	packed     bool      // rows hold several examples that do not attend to each other
	noise      float64   // NEFTune's alpha; 0: none
	bf16       bool      // matrix products have bfloat16 factors
	flash      bool      // causal attention is cuDNN's, where that applies
	recompute  bool      // gradient checkpointing: each block is recomputed in the backward pass
	hasDecoder bool      // the model has an encoder and a decoder
	segmentIDs bool      // the mask holds segment numbers even without packing (token types)
	baseHead   headUse   // what becomes of the base model's head
}

// ownTask returns the task that a base model was made for, by its configuration.
func ownTask(arch architecture) task {
	if c, ok := arch.(classifier); ok {
		switch labels := c.Classes(); len(labels) {
		case 0:
		case 1:
			return task{name: job.Regression, outputs: 1}.forArchitecture(arch)
		default:
			return task{name: c.HeadTask(), labels: labels, outputs: len(labels)}.forArchitecture(arch)
		}
	}
	return task{name: languageTask(arch)}.forArchitecture(arch)
}

// languageTask returns the task of the architecture's language model head.
func languageTask(arch architecture) job.Task {
	switch _, decodes := arch.(seq2seq); {
	case decodes:
		return job.Seq2SeqLM
	case arch.Describe().Causal:
		return job.CausalLM
	}
	return job.MaskedLM
}

// forArchitecture sets the fields that depend on the architecture.
func (t task) forArchitecture(arch architecture) task {
	_, t.hasDecoder = arch.(seq2seq)
	t.segmentIDs = !arch.Describe().Causal
	return t
}

// taskOf returns a spec's task. A spec without one has the task that the base model was
// made for.
func taskOf(spec job.Spec, arch architecture) (task, error) {
	own := ownTask(arch)
	t := own
	if other := arch.Describe().OtherHead; other != "" && spec.TaskType == "" {
		return t, fmt.Errorf("the model's head (%s) is not supported; the model can be the base of a training", other)
	}
	if spec.TaskType != "" {
		t = task{name: spec.TaskType, labels: spec.Labels, outputs: len(spec.Labels)}
	}
	switch {
	case t.name.Output() == job.Number:
		t.labels, t.outputs, t.scale, t.newHead = nil, 1, spec.TargetScale, spec.NewHead
	case t.name.HasClasses() && t.outputs == 0:
		t.labels, t.outputs = own.labels, len(own.labels)
	}
	for _, w := range spec.ClassWeights {
		t.weights = append(t.weights, float32(w))
	}
	t.packed, t.noise = spec.SamplePacking, spec.NeftuneNoiseAlpha
	t.bf16, t.flash, t.recompute = spec.BF16, spec.FlashAttention, spec.GradientCheckpointing
	t = t.forArchitecture(arch)
	if err := t.check(arch); err != nil || spec.ReinitWeights && t.outputs > 0 {
		return t, err
	}
	t.baseHead = t.useOfHead(arch)
	return t, t.checkOrder(own)
}

// check returns an error if the task is invalid or does not fit the architecture.
func (t task) check(arch architecture) error {
	if err := t.checkArchitecture(arch); err != nil {
		return err
	}
	switch {
	case t.name.HasClasses() && t.outputs < 2:
		return fmt.Errorf("task_type %s needs at least two labels; there are %d", t.name, t.outputs)
	case len(t.weights) > 0 && len(t.weights) != len(t.labels):
		return fmt.Errorf("class_weights: %d weights for %d labels; expected one for each", len(t.weights), len(t.labels))
	case t.packed && t.name.Output() != job.NextTokens:
		return fmt.Errorf("sample_packing is true with task_type %s; only %s examples are packed", t.name, job.CausalLM)
	}
	return nil
}

// checkArchitecture returns an error if no model of the architecture can do the task.
func (t task) checkArchitecture(arch architecture) error {
	_, classifies := arch.(classifier)
	own := languageTask(arch)
	switch {
	case t.name == own || classifies && t.name.HasHead():
		return nil
	case t.hasDecoder:
		return fmt.Errorf("task_type %s: a model with an encoder and a decoder supports only %s", t.name, own)
	case t.name.Output() == job.TargetTokens:
		return fmt.Errorf("task_type %s needs a model with an encoder and a decoder", t.name)
	case t.name.Output() == job.NextTokens:
		return fmt.Errorf("task_type %s needs a decoder-only model such as GPT-2; this model is an encoder, for %s, %s or %s; to train it on texts, set task_type: %s", t.name, job.SeqCls, job.Regression, own, own)
	}
	return fmt.Errorf("task_type %s needs an encoder such as BERT; this model is decoder-only, for %s, %s or %s", t.name, own, job.SeqCls, job.Regression)
}

// String names the task in an error: "seq_cls with 2 labels (bad, good)".
func (t task) String() string {
	if !t.name.HasClasses() {
		return string(t.name)
	}
	const shown = 5
	list := strings.Join(t.labels[:min(shown, len(t.labels))], ", ")
	if len(t.labels) > shown {
		list += ", …"
	}
	return fmt.Sprintf("%s with %d labels (%s)", t.name, t.outputs, list)
}

// hasTargets reports whether the head reads a text as a whole, so that rows have targets and tokens no labels.
func (t task) hasTargets() bool { return t.outputs > 0 && t.name.Output() != job.TokenClasses }

// hidden returns the input of the model's head, and the sequence as the method changed
// it.
func (t task) hidden(arch architecture, p nn.Params, in inputs) (*Node, nn.Sequence) {
	s := nn.Sequence{
		X: arch.Embed(p, in.tokens), Positions: in.positions, Mask: in.mask,
		Packed: t.packed, Encoder: t.hasDecoder, Classify: t.hasTargets(),
	}
	if !s.Classify {
		s.Labels = in.labels
	}
	if t.noise > 0 {
		s.X = p.Noise(s, t.noise)
	}
	s = nn.ChangeInputs(p, s)
	x := arch.Hidden(p, s)
	if t.hasDecoder {
		x = arch.(seq2seq).Decode(p, in.decoderTokens, x, s)
	}
	return x, s
}

// loss returns the summed loss, and the outputs [B, outputs] of a classifier's or
// regression's head ([B, T, outputs] for token_cls, nil for a language model).
func (t task) loss(arch architecture, p nn.Params, in inputs) (loss, outputs *Node) {
	x, s := t.hidden(arch, p, in)
	if t.outputs == 0 {
		tokens := t.predicted(s, in)
		if in.part != nil {
			tokens = in.part.labels(tokens)
		}
		return nn.ClassLoss(arch.Logits(p, x), tokens, nil), nil
	}
	if t.name.Output() == job.TokenClasses {
		outputs = t.scoreTokens(arch.Describe(), p, x, in.tokens.Shape().Dim(1))
		return nn.ClassLoss(outputs, in.labels, nil), outputs
	}
	outputs = arch.(classifier).Score(p, x, s, t.outputs)
	switch t.name.Output() {
	case job.Number:
		return nn.SquaredLoss(outputs, in.targets()), outputs
	case job.ClassSet:
		return nn.BinaryLoss(outputs, in.labelSets), outputs
	}
	return nn.ClassLoss(outputs, in.targets(), t.weights), outputs
}

// scoreTokens returns the logits [B, length, outputs] of the last hidden states of x. Those before them are a
// method's virtual tokens.
func (t task) scoreTokens(traits nn.Traits, p nn.Params, x *Node, length int) *Node {
	if virtual := x.Shape().Dim(1) - length; virtual > 0 {
		x = Slice(x, AxisRange(), AxisRange(virtual))
	}
	return nn.LinearOf(p.In(traits.TokenHead), x, t.outputs, true, traits.Std)
}

// predicted returns the token that a language model must predict at each position of its last
// hidden states, int32 [B, T].
func (t task) predicted(s nn.Sequence, in inputs) *Node {
	switch t.name.Output() {
	case job.TargetTokens:
		return in.decoderLabels
	case job.MaskedTokens:
		return s.Labels
	}
	return nn.NextTokens(s.Labels)
}
