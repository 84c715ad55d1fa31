//go:build cgo && linux && (amd64 || arm64)

package backend

import (
	"fmt"
	"strings"

	"github.com/gomlx/compute"
	"github.com/gomlx/go-xla/stablehlo"

	"carillon/internal/flash"
)

// windowed wraps XLA's backend for a device. It passes the sliding window of flash attention on to cuDNN, which go-xla leaves at 0.
type windowed struct{ compute.Backend }

func (w windowed) Builder(name string) compute.Builder {
	return windowedBuilder{Builder: w.Backend.Builder(name)}
}

type windowedBuilder struct{ compute.Builder }

func (b windowedBuilder) Main() compute.Function { return windowedFunction{Function: b.Builder.Main()} }

type windowedFunction struct{ compute.Function }

// FusedScaledDotProductAttention implements compute.Function.
func (f windowedFunction) FusedScaledDotProductAttention(
	q, k, v compute.Value, layout compute.AttentionAxesLayout, c *compute.ScaledDotProductAttentionConfig,
) (y compute.Value, states []compute.Value, err error) {
	window, c, err := flash.TakeWindow(f, c)
	if err != nil {
		return nil, nil, err
	}

	if y, states, err = f.Function.FusedScaledDotProductAttention(q, k, v, layout, c); err != nil {
		return nil, nil, err
	}
	return y, states, setWindow(y, window)
}

// FusedScaledDotProductAttentionVJP implements compute.Function.
func (f windowedFunction) FusedScaledDotProductAttentionVJP(
	q, k, v compute.Value, layout compute.AttentionAxesLayout, c *compute.ScaledDotProductAttentionConfig, y compute.Value,
	states []compute.Value, dy compute.Value,
) (dq, dk, dv compute.Value, err error) {
	window, c, err := flash.TakeWindow(f, c)
	if err != nil {
		return nil, nil, nil, err
	}

	if dq, dk, dv, err = f.Function.FusedScaledDotProductAttentionVJP(q, k, v, layout, c, y, states, dy); err != nil {
		return nil, nil, nil, err
	}
	return dq, dk, dv, setWindow(dq, window)
}

// setWindow changes the new call of cuDNN that computes result. A query then sees itself and the window-1 keys before it, as with
// sliding_window_length in JAX (jax/_src/cudnn/fused_attention_stablehlo.py), or all earlier keys if the window is 0.
func setWindow(result compute.Value, window int) error {
	const setting = `"sliding_window_length":`

	call := *field[*stablehlo.Statement](*field[*stablehlo.Value](result, "value"), "stmt")
	config, _ := call.Attributes["backend_config"].(string)

	before, after, found := strings.Cut(config, setting+"0")
	if !found {
		return fmt.Errorf("go-xla's call of cuDNN has no %s0 (see UPGRADING.md)", setting)
	}

	call.Attributes["backend_config"] = fmt.Sprint(before, setting, window, after)
	return nil
}
