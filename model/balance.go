package model

import (
	"cmp"
	"errors"
	"slices"

	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"

	"carillon/nn"
)

// A mixture of experts has a load-balancing loss for each layer and batch (nn.Params.BalanceLoad). A step divides its gradient by its
// number of targets, so each batch multiplies that loss by its own number. The loss then ends up as a mean over batches and layers.

// defaultBalanceWeight is TRL's router_aux_loss_coef.
const defaultBalanceWeight = 0.001

// balanceInput is the index of the loss's weight among the inputs that all programs of a pass share.
const balanceInput = 1

var balanceShape = shapes.Make(dtypes.Float32, 1)

// balanceWeight returns the weight of one layer's load-balancing loss.
func balanceWeight(settings Settings, traits nn.Traits) (float64, error) {
	given := settings.RouterAuxLossCoef

	switch {
	case traits.Experts == 0 && given != nil && *given > 0:
		return 0, errors.New("router_aux_loss_coef is set, but the model has no experts; leave it out")
	case traits.Experts == 0:
		return 0, nil
	case given != nil:
		return *given / float64(traits.Depth), nil
	}
	return cmp.Or(traits.AuxLossCoef, defaultBalanceWeight) / float64(traits.Depth), nil
}

// balances reports whether the programs of a pass take the weight of the load-balancing loss.
func (t task) balances(key programKey) bool {
	return t.balance > 0 && key.kind == gradients && key.term == 0
}

// uploadBalances divides a lane's targets among its passes, by their tokens.
func (b *Backward) uploadBalances(targets int64) error {
	var tokens []int
	total := 0
	for _, r := range b.all() {
		n := len(slices.Concat(r.input.Input.Places...))
		tokens = append(tokens, n)
		total += n
	}

	for i, r := range b.all() {
		if err := r.uploadBalance(float64(targets) * float64(tokens[i]) / float64(max(1, total))); err != nil {
			return err
		}
	}
	return nil
}

// uploadBalance adds or replaces that input, if the pass has it.
func (r *pass) uploadBalance(targets float64) error {
	t := r.session.task
	if !t.balances(r.key) {
		return nil
	}
	if err := r.upload([]float32{float32(targets * t.balance)}, balanceShape); err != nil {
		return err
	}

	if last := len(r.fixed) - 1; last > balanceInput {
		r.fixed[balanceInput] = r.fixed[last]
		r.fixed = r.fixed[:last]
	}
	return nil
}
