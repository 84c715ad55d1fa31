package model

import (
	"fmt"
	"slices"

	"github.com/gomlx/compute"
	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/nn"
)

// programKind says what a run of the model computes.
type programKind uint8

const (
	gradients       programKind = iota // the loss, and the gradient of each pack
	lossOnly                           // the loss, and a classifier's outputs [B, n]
	allLogits                          // [B, T, V], of the decoder, where there is one
	lastStates                         // [B, T, d]: the input of the language model's head
	pooledMean                         // [B, d]: see poolings
	pooledFirst                        //
	pooledLast                         //
	pooledMax                          //
	pooledWeighted                     //
	pooledRoot                         //
	unpooled                           // [B, T, d]
	tokenEmbeddings                    // [B, T, d]
	keysValues                         // no logits, but the keys and values of each block
	headGradients                      // for hidden states [n, d] and labels: the loss, and the gradient of each pack
	headLogits                         // for hidden states [n, d]: the logits [n, V]
	headDrift                          // for hidden states, labels and another model's logits: a Drift
	firstLogits                        // prefill: [B, V] at one position of each row, and the KV cache
	stepLogits                         // generation step: [B, V] after one more token of each row, and the KV cache
)

// programKey identifies a run of the model: one with another key needs other programs.
type programKey struct {
	kind      programKind
	rows, len int
	target    int // length of the decoder's rows; 0: no decoder
	slots     int // tokens that the KV cache has room for
	beams     int // rows generated for each prompt; of steps: 1 if rows keep their places
	term      int // the pass is for this one of lossTerms, from 1; 0: for the task
}

func (k programKey) String() string {
	if k.kind == stepLogits {
		return fmt.Sprintf("one token for each of %d rows of %d tokens", k.rows, k.slots)
	}
	if k.target > 0 {
		return fmt.Sprintf("%d x %d tokens and %d targets", k.rows, k.len, k.target)
	}
	return fmt.Sprintf("%d x %d tokens", k.rows, k.len)
}

// outputLen returns the length of the rows that have logits.
func (k programKey) outputLen() int {
	if k.target > 0 {
		return k.target
	}
	return k.len
}

// unitKey identifies the program of a unit in a run, or of its gradient.
type unitKey struct {
	programKey
	nn.Unit
	gradient bool
	wanted   int // for its gradient: how many of values.in need a gradient
}

// values are a unit's inputs besides the batch and the parameters: buffers, shapes, or nodes.
type values[T any] struct {
	in    []T // see nn.UnitBuilder
	cache []T // in a generation step: the KV cache
	kept  []T // for its gradient: the saved outputs of linear layers
	dy    []T // for its gradient: the gradient of each of its outputs
}

func (v values[T]) all() []T { return slices.Concat(v.in, v.cache, v.kept, v.dy) }

// convert returns v with each element changed by f.
func convert[A, B any](v values[A], f func(A) B) values[B] {
	each := func(in []A) (out []B) {
		for _, x := range in {
			out = append(out, f(x))
		}
		return out
	}
	return values[B]{each(v.in), each(v.cache), each(v.kept), each(v.dy)}
}

type shapeOf = shapes.Shape

// program is the compiled code of a unit. Its inputs are the batch, the unit's number and its first
// dropout site (uint32 [2]), values, the packs, and the frozen parameters. A forward program returns
// the unit's outputs, the KV cache, and the activations kept for the gradient. A gradient program returns
// the loss (last unit only), the gradients of values.in, and the gradients of the packs.
type program struct {
	executable  compute.Executable
	packs       []int // numbers of the packs that it reads
	packOutputs []int // of a gradient program: the number of outputs for each pack, see packGradient
	frozen      []compute.Buffer
	outputs     int    // number of the unit's own outputs, without cache and kept
	cached      int    // outputs for the KV cache
	dropouts    uint32 // number of dropout sites
	like        int    // the first block of the stack with an equal program
}

// build builds the graph of a unit's program, records in p what it needs, and returns its outputs.
// Blocks of equal shape have equal graphs, down to the names, so that an engine can compile them once.
func (s *Session) build(g *Graph, key unitKey, shapes values[shapeOf], p *program) []*Node {
	s.building.Lock()
	defer s.building.Unlock()
	in := s.runNodes(g, key.programKey)
	number := Parameter(g, "number", numberShape)
	n := 0
	v := convert(shapes, func(shape shapeOf) *Node {
		n++
		return Parameter(g, fmt.Sprintf("value_%d", n), shape)
	})
	trained := s.trainedNodes(g, key.Unit, p)
	params := s.task.params(g, s.method, s.sourceOf(g, trained, p), in.dropout)
	cache := in.useCache(params, key.programKey, v.cache)
	first, _ := s.stacksOf(key.kind)
	u := &nn.UnitBuilder{Unit: key.Unit, First: first, In: v.in, Number: number, Kept: v.kept}
	u.Keep = key.kind == gradients && !key.gradient && s.keeps()
	if in.part = s.newLossPart(key, number, v.in); in.part != nil {
		u.In = []*Node{in.part.of(v.in[0])}
	}
	outputs := u.Build(params, func() []*Node { return s.outputs(params, in, key.programKey) })
	p.dropouts, p.outputs = params.Dropouts(), len(outputs)
	if key.gradient && in.part != nil {
		found := s.gradientNodes(key, outputs, values[*Node]{in: u.In}, trained, p)
		return append(found[:1], in.part.sum(v.dy, found[1:], key.wanted)...)
	}
	if key.gradient {
		return s.gradientNodes(key, outputs, v, trained, p)
	}
	all := append(slices.Clone(outputs), cacheNodes(key.programKey, cache)...)
	p.cached = len(all) - len(outputs)
	return append(all, u.Kept...)
}

// numberShape is the shape of a unit's number and first dropout site.
var numberShape = shapes.Make(dtypes.Uint32, 2)

// sourceOf returns the function that gives a parameter its node: from trained, by key, or
// a new input for a frozen parameter, which it records in p.
func (s *Session) sourceOf(g *Graph, trained map[string]*Node, p *program) func(nn.Decl) *Node {
	return func(d nn.Decl) *Node {
		if n, ok := trained[d.Key]; ok {
			return n
		}
		f, stored := s.model.formatOf(d, s.task.bf16), []*Node(nil)
		for _, shape := range f.Shapes(d.Shape) {
			stored = append(stored, Parameter(g, fmt.Sprintf("frozen_%d", g.NumParameters()), shape))
		}
		p.frozen = append(p.frozen, s.model.frozen(d, s.task.bf16)...)
		return f.Decode(stored, d.Shape)
	}
}

// params returns the parameters of a graph for the task.
func (t task) params(g *Graph, method nn.Method, source func(nn.Decl) *Node, dropout *Node) nn.Params {
	p := nn.NewParams(g, method, source, dropout)
	if t.bf16 {
		p = p.UseBF16()
	}
	if t.flash {
		p = p.UseFlashAttention()
	}
	return p
}

// trainedNodes creates the inputs for a unit's packs, and returns the trainable tensors by key.
func (s *Session) trainedNodes(g *Graph, u nn.Unit, p *program) map[string]*Node {
	trained := map[string]*Node{}
	p.packs = s.packsOf(u)
	for k, i := range p.packs {
		pack, f, dims := s.packs[i], s.formatOf(s.packs[i]), s.packs[i].shape.Dimensions
		stored := Parameter(g, fmt.Sprintf("pack_%d", k+1), f.Shapes(dims)[0])
		for k, n := range pack.split(f.Decode([]*Node{stored}, dims), s.decls) {
			trained[s.decls[pack.tensors[k].decl].Key] = n
		}
	}
	return trained
}

// packsOf returns the numbers of the packs that a unit reads.
func (s *Session) packsOf(u nn.Unit) (all []int) {
	for i, pack := range s.packs {
		if slices.Contains(pack.users, u) {
			all = append(all, i)
		}
	}
	return all
}

// gradientNodes returns the outputs of the program for a unit's gradient. The last unit's first
// output is the loss.
func (s *Session) gradientNodes(key unitKey, outputs []*Node, v values[*Node], trained map[string]*Node, p *program) (all []*Node) {
	loss := outputs[0]
	if len(v.dy) > 0 {
		for i, dy := range v.dy[:len(outputs)] {
			part := ReduceAllSum(Mul(outputs[i], dy))
			if i == 0 {
				loss = part
			} else {
				loss = Add(loss, part)
			}
		}
	} else {
		all = append(all, loss)
	}
	wrt, ends := slices.Clone(v.in[:key.wanted]), []int{key.wanted}
	var finish []func([]*Node) []*Node
	for _, i := range p.packs {
		byRows := key.Unit != s.lastUnit(key.kind) && !s.RoundsOnDevice() // the last unit, and Keep, add up whole gradients
		wanted, f := s.wantedOf(s.packs[i], trained, byRows)
		wrt, finish = append(wrt, wanted...), append(finish, f)
		ends = append(ends, len(wrt))
	}
	found := Gradient(loss, wrt...)
	for i := 1; i < key.wanted; i++ { // what all blocks of a stack share gets the sum of their gradients
		found[i] = Add(found[i], v.dy[i])
	}
	all = append(all, found[:key.wanted]...)
	for k, f := range finish {
		outputs := f(found[ends[k]:ends[k+1]])
		all, p.packOutputs = append(all, outputs...), append(p.packOutputs, len(outputs))
	}
	return all
}
