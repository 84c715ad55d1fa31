package nn

import (
	"regexp"
	"slices"
	"strings"

	. "github.com/gomlx/gomlx/core/graph"
)

// Traits are a model's properties besides its graph. Each family's Model contains them.
type Traits struct {
	Context      int   // longest sequence, in tokens
	Depth, Heads int   // number of layers, including a decoder's, and attention heads per layer
	Causal       bool  // a token attends only to those before it, so that the model can continue a text
	Bare         bool  // config.json describes a model without a head
	DecoderStart int32 // first token of the decoder's input, if there is a decoder

	TokenHead string // module of the linear layer that classifies each token; "": the family has none
	OtherHead string // see Head.Other
	Pooler    string // a layer [Width, Width] outside the head that only classifiers use, so that files may lack it; "": none
	Tokens
	Names
}

// Describe returns the traits.
func (t Traits) Describe() Traits { return t }

// TiedTo returns the parameter that a tensor of a file is a copy of, or "".
func (t Traits) TiedTo(tensor string) string {
	if t.Tied && tensor == t.LMHead+".weight" {
		return t.Table + ".weight"
	}
	return t.Copies[t.ParamName(tensor)]
}

// UnusedReason returns why no graph needs a tensor, or "".
func (t Traits) UnusedReason(tensor string) string {
	top := func(name string) string { return strings.Split(name, ".")[0] }
	known := []string{top(t.Table), top(t.LMHead), "encoder", "decoder"}
	if t.OtherHead != "" && !slices.Contains(known, top(t.ParamName(tensor))) {
		return "the head of " + t.OtherHead + ", which no task computes"
	}
	return t.Names.UnusedReason(tensor)
}

// Tokens is a table of token embeddings, and a language model's head over it.
type Tokens struct {
	Table, LMHead string // their modules
	Vocab, Width  int    // the table is [Vocab, Width]
	Std           float64
	Tied          bool    // the head uses the table, and has no weight of its own
	TiedScale     float64 // what x is multiplied by before a tied head; 0: nothing
}

// Embed returns the token embeddings [B, T, d] of ids (int32 [B, T]).
func (t Tokens) Embed(p Params, ids *Node) *Node { return t.EmbedIn(t.Table, p, ids) }

// EmbedIn is Embed for a module that has the table under another name.
func (t Tokens) EmbedIn(module string, p Params, ids *Node) *Node {
	return EmbeddingOf(p.In(module), t.weight(p, module, t.Table), ids)
}

// Logits returns x·Eᵀ [..., V] for hidden states x [..., d], where E is the table, or the head's own
// weight.
func (t Tokens) Logits(p Params, x *Node) *Node {
	owner := t.LMHead
	if t.Tied {
		owner = t.Table
	}
	if t.Tied && t.TiedScale != 0 {
		x = MulScalar(x, t.TiedScale)
	}
	return applyLinear(p.In(t.LMHead), Linear{
		X: x, W: t.weight(p, t.LMHead, owner), In: t.Width, Out: t.Vocab, Head: true, Name: p.In(owner, "weight").path,
	})
}

// weight returns the weight [V, d] of a module, which belongs to owner. If several modules share it, some
// methods untie them.
func (t Tokens) weight(p Params, module, owner string) *Node {
	d := Decl{Name: p.In(owner, "weight").path, Shape: []int{t.Vocab, t.Width}, Init: Normal(t.Std), Decay: true, Matrix: true}
	if _, ok := p.b.method.(Apart); !ok || module == owner && !(t.Tied && owner == t.Table) {
		return p.modelParam(d)
	}
	if key, ok := p.b.method.Trains(p.In(module, "weight").path); ok {
		return p.TrainableFrom(key, CopyOf(d.Name), d.Shape...)
	}
	return p.param(d)
}

// Names reads the names of the tensors in a family's files.
type Names struct {
	Root   string            // module of the model without its head
	Below  []string          // modules in Root. Files of a model without a head begin with them
	Copies map[string]string // tensors that files may hold as well, and the parameter that each repeats
	Unused []UnusedTensors

	OtherRoot string // what some classes call Root; "": none does
}

// UnusedTensors are tensors that no graph needs.
type UnusedTensors struct {
	Names  *regexp.Regexp
	Reason string
}

// oldNames maps a norm's parameter names in old files to the current names.
var oldNames = strings.NewReplacer(".LayerNorm.gamma", ".LayerNorm.weight", ".LayerNorm.beta", ".LayerNorm.bias")

// ParamName returns the parameter that a tensor holds.
func (n Names) ParamName(tensor string) string {
	if n.OtherRoot != "" {
		tensor = strings.TrimPrefix(tensor, n.OtherRoot+".")
	}
	if first, _, _ := strings.Cut(tensor, "."); slices.Contains(n.Below, first) {
		tensor = n.Root + "." + tensor
	}
	return oldNames.Replace(tensor)
}

// UnusedReason returns why no graph needs a tensor, or "".
func (n Names) UnusedReason(tensor string) string {
	for _, u := range n.Unused {
		if u.Names.MatchString(n.ParamName(tensor)) {
			return u.Reason
		}
	}
	return ""
}
