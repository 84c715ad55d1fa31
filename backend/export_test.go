package backend

import (
	"context"
	"io"
	"testing"
	"time"

	"github.com/gomlx/compute"
)

// OnSystem makes o look for devices under root.
func OnSystem(root string, o Options) Options {
	o.root = root
	return o
}

// ProbeWrong runs the probe process with wrong reference values.
func ProbeWrong(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) error {
	return probeWith(ctx, args, stdin, stdout, stderr, func(b compute.Backend, n int) ([][]probeOutput, error) {
		outputs, err := runProbeGraph(b, n)
		if err == nil {
			outputs[0][len(outputs[0])-1].values[7] += 0.01
		}
		return outputs, err
	})
}

// AcceptSlowDevices lets MeasureSpeed measure an emulated GPU, until the test ends.
func AcceptSlowDevices(t *testing.T) {
	before := fastEnough
	fastEnough = time.Hour
	t.Cleanup(func() { fastEnough = before })
}

// AddUnknownFlag adds a flag for GPUs that XLA does not know.
func AddUnknownFlag() {
	accelerators[0].flags = append(accelerators[0].flags, xlaFlag{name: "xla_no_such_flag", value: "1"})
}
