package model

import (
	"errors"
	"fmt"
	"slices"

	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/job/layout"
	"carillon/nn"
	"carillon/objectives"
)

// Drift compares a language model with another one on some tokens. All numbers are nats, summed over the tokens.
type Drift struct {
	Loss, OtherLoss float64
	KL              float64 // the Kullback-Leibler divergence KL(other ‖ model)
}

// driftTokens is the number of tokens whose logits runHead computes at a time, which bounds their memory.
const driftTokens = 32

// DriftFrom compares the predictions of two sessions that have the same vocabulary. states and otherStates [n, d] are
// their HiddenStates at the same n positions. labels [n] holds the true next token at each position.
func (s *Session) DriftFrom(other *Session, states, otherStates []float32, labels []int32) (d Drift, err error) {
	width := s.model.config.Width
	sizesMatch := len(states) == len(labels)*width && len(otherStates) == len(states)
	if !sizesMatch || other.model.config.Vocab != s.model.config.Vocab {
		return d, fmt.Errorf(
			"%d labels with states of %d and %d numbers, and vocabularies of %d and %d; expected %d numbers, and one vocabulary",
			len(labels), len(states), len(otherStates), s.model.config.Vocab, other.model.config.Vocab, len(labels)*width)
	}

	for at := 0; at < len(labels); at += driftTokens {
		logits, err := other.runHead(headLogits, otherStates[at*width:], labels[at:], nil)
		if err != nil {
			return d, err
		}

		sums, err := s.runHead(headDrift, states[at*width:], labels[at:], logits)
		if err != nil {
			return d, err
		}

		d.Loss += float64(sums[0])
		d.OtherLoss += float64(sums[1])
		d.KL += float64(sums[2])
	}
	return d, nil
}

// runHead runs the language model's head on the first driftTokens hidden states, and pads them if there are fewer.
// k is headLogits or headDrift. Only headDrift uses labels and otherLogits.
func (s *Session) runHead(k programKind, states []float32, labels []int32, otherLogits []float32) (out []float32, err error) {
	c := s.model.config
	x := make([]float32, driftTokens*c.Width)
	y := slices.Repeat([]int32{nn.IgnoreIndex}, driftTokens)
	copy(x, states)
	copy(y, labels)

	s.mu.RLock()
	defer s.mu.RUnlock()

	r := s.newPass(programKey{kind: k, Shape: layout.Shape{Rows: driftTokens}})
	defer func() { err = errors.Join(err, r.close()) }()

	err = errors.Join(
		r.upload(x, shapes.Make(dtypes.Float32, driftTokens, c.Width)),
		r.upload(y, shapes.Make(dtypes.Int32, driftTokens)),
	)
	if err != nil {
		return nil, err
	}

	if k == headDrift {
		if err := r.upload(otherLogits, shapes.Make(dtypes.Float32, driftTokens, c.Vocab)); err != nil {
			return nil, err
		}
	}
	return r.numbers()
}

// driftNode returns the three fields of Drift as a vector, for logits [n, V].
func driftNode(logits *Node, in runNodes) *Node {
	labels := in.input.Labels
	sums := []*Node{
		objectives.CrossEntropy(logits, labels, nil),
		objectives.CrossEntropy(in.baseLogits, labels, nil),
		objectives.SumLabeled(objectives.KL(logits, in.baseLogits), labels),
	}
	return Stack(sums, 0)
}
