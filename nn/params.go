package nn

import (
	"fmt"
	"strings"

	. "github.com/gomlx/gomlx/core/graph"
)

// Decl describes a parameter that a graph asks for.
type Decl struct {
	Name         string // Hugging Face or PEFT state-dict key
	Shape        []int
	Init         Init         // initial value if no file has one
	InitFromBase InitFromBase // used instead of Init if set
	Added        bool         // whether the method adds the parameter, so that the base model's files lack it
	Key          string       // the name under which the parameter is trained and saved; "" if it is frozen
	Decay        bool         // whether weight decay applies
	Matrix       bool         // whether only matmuls and lookups read the parameter, so that it can be stored as bfloat16
	Buffer       bool         // whether this is a buffer, which no method trains
	PerToken     bool         // whether this is a large embedding table, of which a program may get only the batch's rows
	Role         Role         // role of the parameter's module
	Unit         Unit         // the first unit that uses the parameter; valid only if the whole graph is built
	InBlock      bool         // whether this is the weight of a linear layer in a block, which can be quantized
}

// Size returns the number of elements.
func (d Decl) Size() int {
	n := 1
	for _, dim := range d.Shape {
		n *= dim
	}
	return n
}

// Params gives parameters to the code that builds a graph. Like a PyTorch module it has a
// path in the model; In returns the Params of a submodule.
type Params struct {
	path string
	role Role
	b    *builder
}

// builder is the state that all Params of one graph share.
type builder struct {
	graph    *Graph
	method   Method
	source   func(Decl) *Node
	nodes    map[string]*Node
	modules  []string // paths of the linear layers and embeddings so far
	dropout  *Node    // uint32 [3]: two words of an rng.Key, then 1 or 0 for dropout on or off; may be nil
	dropouts uint32   // number of dropout layers so far
	one      *Node    // a 1 computed at run time; materialize divides by it to make XLA store a tensor
	cache    *KVCache // set for text generation
	flash    flashState
	angles   []blockAngles // see Rotary.AnglesOfBlock

	multiplied map[*Node]bool // see MayUseIntegers

	trained        int   // how often a trainable parameter has been used so far
	balance        *Node // see BalanceLoad; may be nil
	assumesGrouped bool  // see AssumeGroupedKernel

	stacks []Layers          // the stacks of blocks built so far
	unit   *UnitBuilder      // set if only one unit is built
	at     Unit              // the current unit, if the whole graph is built
	users  map[string][]Unit // the units that use a parameter, by its name
	layer  int               // index of the current block in the full model
	added  []*Node           // the keys and the values that prefix tuning adds to the current block, or nil
}

// NewParams returns the Params of a graph's root module. source is called once for each parameter, and returns the
// node that holds its value. dropout is a uint32 [3]: the two words of an rng.Key, followed by 1 to enable dropout
// or 0 to disable it. If dropout is nil, the graph contains no dropout.
func NewParams(g *Graph, m Method, source func(Decl) *Node, dropout *Node) Params {
	return Params{
		b: &builder{
			graph:   g,
			method:  m,
			source:  source,
			nodes:   map[string]*Node{},
			dropout: dropout,
			at:      Unit{Stack: 0, Layer: Between},
			users:   map[string][]Unit{},

			multiplied: map[*Node]bool{},
		},
	}
}

// Graph returns the graph being built.
func (p Params) Graph() *Graph { return p.b.graph }

// Path returns the module's path, for example "transformer.h.0.attn.c_attn".
func (p Params) Path() string { return p.path }

// In returns the Params of the submodule at path.
func (p Params) In(path ...any) Params {
	for _, name := range path {
		p.path = strings.TrimPrefix(fmt.Sprintf("%s.%v", p.path, name), ".")
	}
	return p.As(0)
}

// Weight returns a parameter of the base model. name is relative to this module's path.
func (p Params) Weight(name string, init Init, shape ...int) *Node {
	return p.modelParam(Decl{Name: p.In(name).path, Shape: shape, Init: init, Decay: true})
}

// linearWeight returns the weight of the linear layer at p.
func (p Params) linearWeight(init Init, shape ...int) *Node {
	return p.modelParam(Decl{
		Name:    p.In("weight").path,
		Shape:   shape,
		Init:    init,
		Decay:   true,
		Matrix:  true,
		InBlock: p.inBlock() && p.role != Router, // A router is small, and its rounding would change the experts.
	})
}

// inBlock reports whether a block is being built.
func (p Params) inBlock() bool {
	if u := p.b.unit; u != nil {
		return u.Layer != Between
	}
	return p.b.at.Layer != Between
}

// Vector returns a bias or a norm's parameter of the base model. Unlike a Weight it gets no weight decay, as in
// Hugging Face's Trainer.
func (p Params) Vector(name string, init Init, size int) *Node {
	return p.modelParam(Decl{Name: p.In(name).path, Shape: []int{size}, Init: init})
}

// Buffer returns a tensor of the base model that no method trains.
func (p Params) Buffer(name string, init Init, shape ...int) *Node {
	return p.param(Decl{Name: p.In(name).path, Shape: shape, Init: init, Buffer: true})
}

// TokenRows looks up the batch's tokens (int32 [B, T]) in the embedding table [vocab, width] at p, and returns
// [B, T, width]. It is meant for a table that is too large for a device. While the table is frozen, the source
// function passed to NewParams may return the rows instead of the table.
func (p Params) TokenRows(tokens *Node, init Init, vocab, width int) *Node {
	x := p.modelParam(Decl{Name: p.In("weight").path, Shape: []int{vocab, width}, Init: init, Decay: true, PerToken: true})
	if x.Rank() == 3 {
		// The source function has already looked up the rows.
		return x
	}
	return Embedding(x, tokens)
}

// bias returns the bias of the linear layer at p.
func (p Params) bias(size int) *Node {
	d := Decl{Name: p.In("bias").path, Shape: []int{size}, Init: Zero}
	if m, ok := p.b.method.(Biases); ok {
		if key, ok := m.TrainsBias(p.path); ok {
			d.Key = key
			return p.param(d)
		}
	}
	return p.modelParam(d)
}

// Trainable returns a parameter that the method adds; key is its full name.
func (p Params) Trainable(key string, init Init, shape ...int) *Node {
	decay := !strings.HasSuffix(key, "bias")
	return p.param(Decl{Name: key, Shape: shape, Init: init, Added: true, Key: key, Decay: decay})
}

// TrainableVector returns a norm's parameter that the method adds. It has no weight decay.
func (p Params) TrainableVector(key string, init Init, size int) *Node {
	return p.param(Decl{Name: key, Shape: []int{size}, Init: init, Added: true, Key: key})
}

// TrainableFrom returns a parameter that the method adds, with initial values derived from the base model.
func (p Params) TrainableFrom(key string, from InitFromBase, shape ...int) *Node {
	decay := !strings.HasSuffix(key, "bias")
	return p.param(Decl{Name: key, Shape: shape, InitFromBase: from, Added: true, Key: key, Decay: decay})
}

// modelParam returns a parameter of the base model, and asks the method whether to train it.
func (p Params) modelParam(d Decl) *Node {
	if key, ok := p.b.method.Trains(d.Name); ok {
		d.Key = key
	}
	return p.param(d)
}

// param returns the node of a parameter, and records that the current unit uses it.
func (p Params) param(d Decl) *Node {
	if u := p.b.unit; u != nil && !u.active {
		return u.zeros(p.b.graph, d.Shape)
	}

	if d.Key != "" {
		p.b.trained++
	}
	if all := p.b.users[d.Name]; len(all) == 0 || all[len(all)-1] != p.b.at {
		p.b.users[d.Name] = append(all, p.b.at)
	}
	if n, ok := p.b.nodes[d.Name]; ok {
		return n
	}

	d.Role = p.role
	d.Unit = p.b.at
	n := p.b.source(d)
	p.b.nodes[d.Name] = n
	return n
}

// Users returns the units of the graph that use a parameter, by its name.
func (p Params) Users(name string) []Unit { return p.b.users[name] }

// Modules returns the paths of the graph's linear layers and embeddings so far, in order.
func (p Params) Modules() []string { return p.b.modules }
