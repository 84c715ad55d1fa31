package predict

import (
	"context"
	"fmt"

	"github.com/dustin/go-humanize"

	"carillon/backend"
	"carillon/internal/hostmemory"
	"carillon/model"
	"carillon/run"
)

// CheckFits returns an error if weights would take over two thirds of this machine's memory. What fits on its GPU or
// TPU does not count.
func CheckFits(ctx context.Context, env run.Env, weights model.Footprint) error {
	have := hostmemory.Total()
	if have == 0 || checkFitsHost(weights.OnCPU, have) == nil {
		return nil // Choosing a backend would take seconds, because it tests the devices.
	}

	choice, err := backend.Choose(ctx, env.BackendOptions(0))
	if err != nil {
		return err
	}
	if backend.IsDevice(choice.Kind) {
		return checkFitsHost(weights.OnDevice-choice.Memory, have)
	}
	return checkFitsHost(weights.OnCPU, have)
}

func checkFitsHost(need, have int64) error {
	if need > have*2/3 {
		return fmt.Errorf("the model takes %s, which is over two thirds of this machine's %s",
			humanize.Bytes(uint64(need)), humanize.Bytes(uint64(have)))
	}
	return nil
}
