// Package optim updates parameters with a finished gradient: learning rate, clipping and
// AdamW. It runs on the host, on flat float32 vectors.
//
// The same input gives the same bits on every machine, and on any number of cores. All
// operations are float32 in a fixed order. Each product is rounded before it is added,
// because Go may otherwise use a fused multiply-add on some CPUs. Norms are added up in float64, block by block.
// Values that are computed once for each step (learning rate, bias corrections, clip
// factor) are float64, and rounded to float32 before use. There is no state here: the bias
// corrections depend only on the number of updates.
//
// Nothing here can fail. Package allreduce has already checked that the gradient is finite.
package optim

import (
	"math"
	"sort"
)

// ParamGroup is a range [From, To) of a flat vector whose elements share their optimizer settings.
type ParamGroup struct {
	From, To int
	Decay    bool    // whether weight decay applies
	Rate     float64 // learning rate multiplier; 0 means 1
}

// AdamW is Adam with decoupled weight decay (Loshchilov and Hutter, 2019,
// https://arxiv.org/abs/1711.05101, algorithm 2), as PyTorch computes it:
//
//	w <- w - lr·λ·w                      if the ParamGroup has weight decay; lr includes its Rate
//	m <- β1·m + (1-β1)·g
//	v <- β2·v + (1-β2)·g²
//	w <- w - lr/(1-β1ᵗ) · m / (√v/√(1-β2ᵗ) + ε)
//
// Unlike in PyTorch, a new w, m or v whose magnitude is below Tiny becomes zero.
type AdamW struct {
	Beta1, Beta2 float64
	Epsilon      float64
	WeightDecay  float64
	Groups       []ParamGroup // in order, not overlapping; elements in no group have no weight decay
}

// constants are the scalars of AdamW's formulas for one step and one parameter group.
type constants struct {
	clip   float32 // factor by which clipping scales the gradient
	keep   float32 // 1 - lr·λ
	b1, c1 float32 // β1 and 1-β1
	b2, c2 float32 // β2 and 1-β2
	step   float32 // lr/(1-β1ᵗ)
	root   float32 // √(1-β2ᵗ)
	eps    float32
}

// update holds the scalars of one optimizer step, from which forGroup derives the constants of each parameter group.
type update struct {
	constants         // without keep and step
	lr, decay float64 // lr and λ
	bias      float64 // 1-β1ᵗ
}

func (a *AdamW) newUpdate(updates uint64, lr, clip float64) update {
	t := updates + 1
	u := update{lr: lr, decay: a.WeightDecay, bias: 1 - power(a.Beta1, t)}
	u.constants = constants{
		clip: float32(clip),
		b1:   float32(a.Beta1),
		c1:   float32(1 - a.Beta1),
		b2:   float32(a.Beta2),
		c2:   float32(1 - a.Beta2),
		root: float32(math.Sqrt(1 - power(a.Beta2, t))),
		eps:  float32(a.Epsilon),
	}
	return u
}

// forGroup returns the constants for a parameter group, with its learning rate and weight decay.
func (u *update) forGroup(g ParamGroup) constants {
	c := u.constants
	lr := u.lr
	if g.Rate != 0 {
		lr *= g.Rate
	}

	c.keep = 1
	c.step = float32(lr / u.bias)
	if g.Decay {
		c.keep = float32(1 - float64(lr*u.decay))
	}
	return c
}

// power returns xⁿ for 0 <= x < 1, by repeated multiplication: math.Pow does not promise
// the same bits on every machine. It stops when xⁿ is so small that 1 - xⁿ is 1.
func power(x float64, n uint64) float64 {
	const negligible = 1.0 / (1 << 54)
	p := 1.0
	for i := uint64(0); i < n && p >= negligible; i++ {
		p *= x
	}
	return p
}

// Updater prepares one update of the parameters w and the moments m and v. updates is the number of earlier
// updates, lr the learning rate, and clip the factor of the gradient (see ClipFactor).
//
// The returned function updates the elements [first, first+len(g)) with the gradient g. The calls must cover each
// element once, and may run concurrently.
func (a *AdamW) Updater(w, m, v []float32, updates uint64, lr, clip float64) func(first int, g []float32) {
	u := a.newUpdate(updates, lr, clip)
	return func(first int, g []float32) {
		a.eachGroup(first, first+len(g), func(group ParamGroup) {
			c := u.forGroup(group)
			c.apply(w[first:], g, m[first:], v[first:], group.From-first, group.To-first)
		})
	}
}

// eachGroup splits [from, to) at the boundaries of the parameter groups, and calls fn with each part. Elements that are in no
// group come as a group without weight decay.
func (a *AdamW) eachGroup(from, to int, fn func(ParamGroup)) {
	first := sort.Search(len(a.Groups), func(i int) bool { return a.Groups[i].To > from })

	at := from
	for _, group := range a.Groups[first:] {
		if group.From >= to {
			break
		}
		if at < group.From {
			fn(ParamGroup{From: at, To: group.From})
		}

		group.From = max(at, group.From)
		group.To = min(to, group.To)
		fn(group)
		at = group.To
	}

	if at < to {
		fn(ParamGroup{From: at, To: to})
	}
}

// apply updates the elements [from, to). Parameters without weight decay need no special case, because c.keep is 1
// for them.
func (c *constants) apply(w, g, m, v []float32, from, to int) {
	if from >= to {
		return
	}

	w = w[from:to]
	g = g[from:to]
	m = m[from:to]
	v = v[from:to]

	// Vector instructions update as many elements as they can, and the loop below updates the rest.
	done := c.applyVectors(w, g, m, v)
	w = w[done:]
	g = g[done:]
	m = m[done:]
	v = v[done:]
	g, m, v = g[:len(w)], m[:len(w)], v[:len(w)] // This removes the bounds checks from the loop.

	for i := range w {
		x := float32(g[i] * c.clip)
		mi := flush(float32(c.b1*m[i]) + float32(c.c1*x))
		vi := flush(float32(c.b2*v[i]) + float32(c.c2*float32(x*x)))
		m[i] = mi
		v[i] = vi
		root := float32(math.Sqrt(float64(vi)))
		w[i] = flush(float32(w[i]*c.keep) - float32(c.step*float32(mi/(float32(root/c.root)+c.eps))))
	}
}

// Tiny is the magnitude below which an updated weight or moment becomes zero.
//
// The first moment of an unused embedding row would otherwise become denormal after about 700 steps. Processors compute slowly with
// denormals, and some devices take them for zero. Tiny is so far above them that a denormal intermediate result changes no bit.
const Tiny = 0x1p-100

func flush(x float32) float32 {
	if -Tiny < x && x < Tiny {
		return 0
	}
	return x
}
