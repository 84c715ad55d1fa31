package methods

import (
	"cmp"
	"fmt"
	"math"

	. "github.com/gomlx/gomlx/core/graph"

	"carillon/job/rng"
	"carillon/nn"
)

// Prefix trains N keys and values for each layer, which go before the tokens' keys and values:
//
//	attention(q, [P_k; k], [P_v; v]),  P_k, P_v [H, N, hd] for each layer
//
// The prefixes are stored as one tensor [N, 2·L·H·hd], for L layers with H heads of size hd. Each row has 2L slots:
// the key of layer 0, the value of layer 0, the key of layer 1, and so on. The positions of the real tokens start
// at N, and the prefix gets no rotary embedding. With Projection, a small trained network computes the tensor
// (embedding → linear → tanh → linear). (Li and Liang, 2021,
// https://arxiv.org/abs/2101.00190; names, shapes and order as in PEFT.)
//
// In an encoder-decoder model, only the decoder's self-attention has a prefix, and the layout follows a quirk of PEFT:
// L is the number of encoder layers, and decoder layer i takes its key from slot 4i mod 2L and its value from the next
// slot. Several layers may therefore share their slots.
type Prefix struct {
	N          int
	Projection bool
	Hidden     int    // width of the projection network's hidden layer; 0 means H·hd
	Init       string // text, sample_vocab, zero or random; defaults to text if Text is set, else to sample_vocab
	Text       string
}

func init() { register("prefix", newPrefix) }

// newPrefix reads the recipe's prefix section.
func newPrefix(settings Settings) (nn.Method, error) {
	p := settings.Prefix
	return Prefix{
		N:          p.NumVirtualTokens,
		Projection: p.PrefixProjection,
		Hidden:     p.EncoderHiddenSize,
		Init:       p.PrefixInit,
		Text:       p.PrefixInitText,
	}, nil
}

// Trains returns true for a classifier's head.
func (Prefix) Trains(name string) (string, bool) { return headKey(name) }

// NumVirtualTokens returns N.
func (m Prefix) NumVirtualTokens() int { return m.N }

// Input moves the tokens' positions past the prefix.
func (m Prefix) Input(_ nn.Params, s nn.Sequence) nn.Sequence {
	if !s.Encoder {
		s.Positions = AddScalar(s.Positions, int32(m.N))
	}
	return s
}

// KeysValues returns the prefixes of all blocks [2·layers, N·H·hd].
func (m Prefix) KeysValues(p nn.Params, s nn.Layers) *Node {
	// In an encoder-decoder model the decoder's layers are numbered after the encoder's. So s.First is the number of
	// encoder layers for such a decoder, and 0 otherwise.
	decoder := s.First > 0
	slots := 2 * s.Count
	if decoder {
		slots = 2 * s.First
	}

	d := s.KVHeads * s.HeadDim
	byToken := Reshape(m.tensor(p, slots, d, decoder), m.N, slots, d)
	bySlot := Reshape(TransposeAllAxes(byToken, 1, 0, 2), slots, m.N*d)
	if !decoder {
		return bySlot
	}

	// Row 2l of the result is the key of decoder layer l, from slot 4l mod slots. Row 2l+1 is its value, from the next slot.
	order := make([]int32, 2*s.Count)
	for i := range order {
		layer := i / 2
		order[i] = int32((4*layer + i%2) % slots)
	}
	return nn.Embedding(bySlot, Const(p.Graph(), order))
}

// tensor returns the prefix [N, slots·d].
func (m Prefix) tensor(p nn.Params, slots, d int, decoder bool) *Node {
	if m.Projection {
		return m.project(p, slots, d)
	}

	switch {
	case m.Init == "random":
		return p.Trainable(promptKey, nn.Normal(1), m.N, slots*d)
	case m.Init == "zero" || (decoder && m.Init == ""):
		return p.Trainable(promptKey, nn.Zero, m.N, slots*d)
	case decoder:
		panic(fmt.Errorf("prefix.prefix_init is %s; expected zero or random: this model's decoder layers share prefix slots, "+
			"which cannot start as the keys of each", m.Init))
	}

	// text and sample_vocab both start from the base model's keys and values.
	return p.TrainableFrom(promptKey, m.initValues, m.N, slots*d)
}

// project computes the prefix [N, slots·d] with the projection network.
func (m Prefix) project(p nn.Params, slots, d int) *Node {
	const at = "prompt_encoder."
	hidden := cmp.Or(m.Hidden, d)
	x := p.Trainable(at+"embedding.weight", nn.Normal(1), m.N, d)
	x = Tanh(torchLinear(p, at+"transform.0", x, hidden)) // [N, hidden]
	return torchLinear(p, at+"transform.2", x, slots*d)
}

// torchLinear is a trained linear layer for x [..., in] with PyTorch's initial values.
func torchLinear(p nn.Params, key string, x *Node, out int) *Node {
	in := x.Shape().Dim(-1)
	init := nn.Uniform(1 / math.Sqrt(float64(in)))
	y := nn.MatT(x, p.Trainable(key+".weight", init, out, in))
	return nn.AddVector(y, p.Trainable(key+".bias", init, out))
}

// initValues fills the prefix with the base model's keys and values of a text or of
// random tokens.
func (m Prefix) initValues(b nn.Base, key rng.Key, dst []float32) (err error) {
	ids := randomTokens(b, key, m.N)
	if m.Text != "" {
		if ids, err = textTokens(b, m.Text, m.N); err != nil {
			return fmt.Errorf("prefix.prefix_init_text: %w", err)
		}
	}

	values, err := b.KeysValues(ids)
	if err != nil {
		return err
	}
	if len(values) != len(dst) {
		return fmt.Errorf("the base model has %d numbers of keys and values; expected %d", len(values), len(dst))
	}

	copy(dst, values)
	return nil
}
