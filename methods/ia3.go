package methods

import (
	"fmt"
	"slices"

	. "github.com/gomlx/gomlx/core/graph"

	"carillon/nn"
)

// IA3 trains one factor for each output of the linear layers that it targets, or for each
// input if they are feedforward_modules:
//
//	y = l ⊙ (x·Wᵀ + b),  l [out, 1]        or        y = (l ⊙ x)·Wᵀ + b,  l [1, in]
//
// The factors start at 1, so y does not change at first. (Liu et al., 2022,
// https://arxiv.org/abs/2205.05638, section 3.3; names and shapes as in PEFT.)
type IA3 struct {
	targets     targets
	feedForward selection
	defaults    bool // true if the recipe names no targets, so that layers are chosen by their role
}

func init() { register("ia3", newIA3) }

// newIA3 reads the recipe's ia3 section.
func newIA3(settings Settings) (nn.Method, error) {
	c := *settings.IA3
	defaults := len(c.TargetModules) == 0
	if defaults {
		c.TargetModules = c.FeedforwardModules
	}

	t, err := newTargets("ia3", c.TargetModules, nil, nil, nil)
	if err != nil {
		return nil, err
	}
	f, err := newSelection("ia3.feedforward_modules", c.FeedforwardModules)
	if err != nil {
		return nil, err
	}

	bothAreLists := !t.include.isAllLinear() && t.include.expression == nil && f.expression == nil
	for _, name := range c.FeedforwardModules {
		if bothAreLists && !slices.Contains(c.TargetModules, name) {
			return nil, fmt.Errorf("ia3.feedforward_modules: %q is not among ia3.target_modules %q", name, c.TargetModules)
		}
	}

	return IA3{targets: t, feedForward: f, defaults: defaults}, nil
}

// Trains returns true for a classifier's head.
func (IA3) Trains(name string) (string, bool) { return peftPrefix + name, InHead(name) }

// Check refuses a target that matches no module of the model.
func (m IA3) Check(modules, _ []string) error {
	if m.defaults && len(m.feedForward.names) == 0 {
		return nil
	}
	if err := m.feedForward.expression.err(); err != nil {
		return err
	}
	return m.targets.check(modules)
}

// Linear scales the inputs or outputs of a targeted layer. The default targets are the key, value and down projections.
// A fused query-key-value projection is scaled as a whole.
func (m IA3) Linear(p nn.Params, l nn.Linear) *Node {
	key := peftPrefix + p.Path() + ".ia3_l"
	isNamed := m.targets.changesLinear(p.Path(), l)

	inputByName := isNamed && m.feedForward.has(p.Path())
	inputByRole := m.defaults && len(m.feedForward.names) == 0 && l.Role.Has(nn.Down)
	outputByRole := m.defaults && l.Role.Has(nn.Key|nn.Value)

	switch {
	case inputByName || inputByRole:
		factors := Reshape(p.Trainable(key, nn.One, 1, l.In), l.In)
		return l.Apply(nn.MulVector(l.X, factors))
	case isNamed || outputByRole:
		y := l.Apply(l.X)
		factors := Reshape(p.Trainable(key, nn.One, l.Out, 1), l.Out)
		return nn.MulVector(y, factors)
	}
	return l.Apply(l.X)
}
