package model

import (
	"strings"
	"testing"

	. "github.com/gomlx/gomlx/core/graph"

	"carillon/backend/backendtest"
	"carillon/nn"
)

// A method outside package methods, IA3 written only with the hooks of package nn, gives
// PEFT's numbers.
func TestHooksSupportANewMethod(t *testing.T) {
	want := openFixture(t, "gpt2/ia3")
	s := startSession(t, openModel(t, backendtest.Go(t), "gpt2"), ia3Sketch{})
	if err := s.Upload(want.initial(s)); err != nil {
		t.Fatal(err)
	}
	checkOutputs(t, s, want.batch(), want)
	checkGradient(t, s, want.batch(), want)
}

// ia3Sketch scales the output of c_attn and the input of the second feed-forward layer.
type ia3Sketch struct{ noMethod }

func (ia3Sketch) Linear(p nn.Params, m nn.Linear) *Node {
	key := "base_model.model." + p.Path() + ".ia3_l"
	switch {
	case strings.HasSuffix(p.Path(), "c_attn"):
		y := m.Apply(m.X)
		return Mul(y, nn.ExpandLeft(Reshape(p.Trainable(key, nn.One, m.Out, 1), m.Out), y.Rank()))
	case strings.HasSuffix(p.Path(), "mlp.c_proj"):
		return m.Apply(Mul(m.X, nn.ExpandLeft(p.Trainable(key, nn.One, 1, m.In), m.X.Rank())))
	}
	return m.Apply(m.X)
}
