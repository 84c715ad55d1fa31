package devicequant

import (
	"slices"
	"testing"

	"carillon/allreduce"
	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/job/rng"
)

func quantizerOn(t *testing.T, be *backend.Backend) Quantizer {
	dq := Quantizer{Device: be.Offload(), Programs: backend.NewPrograms(be.Compute())}
	t.Cleanup(dq.Programs.Close)
	return dq
}

func must[T any](x T, err error) T {
	if err != nil {
		panic(err)
	}
	return x
}

// XLA flushes denormal numbers to zero, and the Go backend does not. Both must match the host.
func TestIntegersAreThoseOfTheHost_XLA(t *testing.T) {
	for name, open := range map[string]func(*testing.T) *backend.Backend{
		"go":  func(t *testing.T) *backend.Backend { return backendtest.FakeGPUOnGo(t, 0) },
		"xla": func(t *testing.T) *backend.Backend { return backendtest.Device(t) },
	} {
		t.Run(name, func(t *testing.T) {
			dq := quantizerOn(t, open(t))
			for _, codec := range []allreduce.Codec{allreduce.Q8, allreduce.Q10, allreduce.Q12, allreduce.Q16, allreduce.Q32} {
				for _, half := range []bool{false, true} {
					if err := dq.Check(must(allreduce.NewQuantizer(codec, 2)), half); err != nil {
						t.Errorf("bfloat16: %t: %v", half, err)
					}
				}
			}
		})
	}
}

// sumOf adds lanes whose values all quantize to the largest integer. It returns the number of bytes downloaded.
func sumOf(t *testing.T, dq Quantizer, lanes, size int) (down int64) {
	t.Helper()
	q := must(allreduce.NewQuantizer(allreduce.Q8, lanes))
	x := slices.Repeat([]float32{1.99999}, size)
	exps := make([]byte, allreduce.Blocks(size))
	before := dq.Device.Stats().Down

	var onDevice []*Lane
	var onHost []allreduce.Lane
	var noise []rng.Key
	for i := range lanes {
		onDevice = append(onDevice, must(dq.keepValues(x, false)))
		noise = append(noise, rng.NewKey(1, rng.ForRounding, uint64(i)))
		onHost = append(onHost, allreduce.Lane{Gradient: x, Noise: noise[i]})
		allreduce.MergeExponents(exps, onDevice[i].Exponents())
	}

	got := make([]int32, size)
	want := make([]int32, size)
	q.SumLanes(want, exps, onHost...)
	if err := SumLanes(q, got, exps, onDevice, noise); err != nil || !slices.Equal(got, want) || dq.Device.Stats().Used != 0 {
		t.Errorf("%d lanes: %v, sum %v, want %v; %d bytes are left", lanes, err, got[:3], want[:3], dq.Device.Stats().Used)
	}
	return dq.Device.Stats().Down - before
}

func TestWhatComesDownDoesNotGrowWithTheLanes(t *testing.T) {
	const size = 16 * allreduce.Block
	dq := quantizerOn(t, backendtest.FakeGPUOnGo(t, 0))
	for lanes, bytes := range map[int]int{1: 2, 255: 2, 256: 4} { // 256 x 128 is beyond int16
		if got, want := sumOf(t, dq, lanes, size), int64(bytes*size+lanes*allreduce.Blocks(size)); got != want {
			t.Errorf("%d lanes: %d bytes came down, want %d", lanes, got, want)
		}
	}
}

func TestLanesThatDoNotFitAreRoundedOnTheHost(t *testing.T) {
	const size = 16 * allreduce.Block
	dq := quantizerOn(t, backendtest.FakeGPUOnGo(t, 4*4*size))
	if down := sumOf(t, dq, 8, size); down < 4*4*size {
		t.Errorf("%d bytes came down, although at most four of eight lanes fit", down)
	}
}
