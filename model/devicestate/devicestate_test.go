package devicestate

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"testing"

	"carillon/allreduce"
	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/engine"
	"carillon/job/rng"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// fakeGPUs returns fake GPUs, of which one may have a fault as in backend.FailureEnv.
func fakeGPUs(t *testing.T, count int, fault string) (all []Device) {
	backendtest.XLA(t)
	t.Setenv(backend.FailureEnv, fault)

	be, err := backend.Open(t.Context(), backend.Options{Name: fmt.Sprint("fakegpu:", count), Offline: true})
	check(t, err)
	t.Cleanup(be.Close)

	for _, d := range be.Devices() {
		all = append(all, Device{Memory: d.Offload(), Programs: backend.NewPrograms(d.Compute())})
	}
	return all
}

func quantizer(t *testing.T, codec allreduce.Codec, lanes int) allreduce.Quantizer {
	q, err := allreduce.NewQuantizer(codec, lanes)
	check(t, err)
	return q
}

func checkAllFreed(t *testing.T, devices []Device) {
	t.Helper()
	for i, d := range devices {
		if used := d.Memory.Stats().Used; used != 0 {
			t.Errorf("%d bytes are left on device %d", used, i)
		}
	}
}

func TestTheDevicesComputeTheBitsOfTheHost_XLA(t *testing.T) {
	all := fakeGPUs(t, 3, "")

	for _, tt := range []struct {
		codec                allreduce.Codec
		devices, lanes, size int
	}{
		{allreduce.Q10, 3, 8, 160*allreduce.Block + 77},
		{allreduce.Q12, 2, 16, 1000},                 // The sums of a device are int16, and their total is int32.
		{allreduce.Q16, 2, 1, 160 * allreduce.Block}, // One device has no lane.
		{allreduce.Q32, 1, 4, 40_000},
		{allreduce.Q8, 3, 300, 1000}, // One device owns nothing, and the sums are int32.
	} {
		t.Run(fmt.Sprintf("%+v", tt), func(t *testing.T) {
			check(t, newTrial(all[:tt.devices], quantizer(t, tt.codec, tt.lanes), tt.lanes, tt.size).run(12))
			checkAllFreed(t, all)
		})
	}
}

func TestTheSelfTestFindsFaults_XLA(t *testing.T) {
	for fault, want := range map[string]error{"": nil, "1@0:copy": engine.ErrBadCopy, "1@0:divide": ErrInexact} {
		t.Run(fault, func(t *testing.T) {
			devices := fakeGPUs(t, 2, fault)
			if err := SelfTest(devices, quantizer(t, allreduce.Q8, 8), 8); !errors.Is(err, want) {
				t.Errorf("got %v, want %v", err, want)
			}
			checkAllFreed(t, devices)
		})
	}
}

// loaded returns a state of the self-test's size on two devices.
func loaded(t *testing.T, fault string) (*trial, *State) {
	tr := newTrial(fakeGPUs(t, 2, fault), quantizer(t, allreduce.Q8, 8), 8, 31*allreduce.Block+77)
	s, err := Load(tr.layout, tr, tr.devices, &tr.adam, tr.host[0], tr.host[1], tr.host[2])
	check(t, err)
	return tr, s
}

func TestABadCopyOfASumIsFound_XLA(t *testing.T) {
	tr, s := loaded(t, "1@0:copy")
	if _, _, err := tr.reduce(s, 0); !errors.Is(err, engine.ErrBadCopy) || s.Check() != nil {
		t.Errorf("got %v, and the state has %v; want a bad copy", err, s.Check())
	}
}

// The device's third program is the last one before the update.
func TestABadCopyOfTheWeightsLeavesTheStateIntact_XLA(t *testing.T) {
	good, want := loaded(t, "")
	check(t, good.step(want, 0))

	tr, s := loaded(t, "1@3:copy")
	if err := tr.step(s, 0); !errors.Is(err, engine.ErrBadCopy) || s.Check() != nil {
		t.Fatalf("got %v, and the state has %v; want a bad copy", err, s.Check())
	}

	check(t, s.Download(tr.host[0], tr.host[1], tr.host[2]))
	for k := range tr.host {
		if !slices.Equal(tr.host[k], good.host[k]) {
			t.Errorf("vector %d differs", k)
		}
	}
}

func TestAChangeInADevicesMemoryIsFound_XLA(t *testing.T) {
	tr, s := loaded(t, "")

	p := &s.slices[0][1]
	moments := slices.Clone(tr.host[1][p.from:p.to])
	moments[5] = math.Float32frombits(math.Float32bits(moments[5]) ^ 1)

	var err error
	p.vectors[1], err = upload(tr.devices[1], moments, s.blocks(0), allreduce.Block)
	check(t, err)

	size := len(tr.host[0])
	if err := s.Download(make([]float32, size), make([]float32, size), make([]float32, size)); !errors.Is(err, engine.ErrWrongResults) {
		t.Errorf("the download returns %v", err)
	}
	if err := tr.step(s, 0); !errors.Is(err, engine.ErrWrongResults) || s.Check() == nil {
		t.Errorf("the step returns %v, and the state has %v", err, s.Check())
	}
}

func TestASumThatIsNotFiniteHasAnInfiniteNorm_XLA(t *testing.T) {
	tr, s := loaded(t, "")
	size := len(tr.host[0])

	// The first exponent says so itself, and the second overflows.
	for _, exponent := range []byte{255, 254} {
		exps := slices.Repeat([]byte{127}, allreduce.Blocks(size))
		exps[len(exps)-2] = exponent
		check(t, s.UploadSum(0, slices.Repeat([]int32{200}, size), exps))

		squares, err := s.FinishSum(0, rng.Key{}, 1)
		check(t, err)
		if !math.IsInf(squares, 1) {
			t.Errorf("with the exponent %d, the squares add up to %g", exponent, squares)
		}
	}
}
