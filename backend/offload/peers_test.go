package offload_test

import (
	"log/slog"
	"math"
	"strings"
	"sync"
	"testing"

	"github.com/gomlx/compute"

	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/backend/fakegpu"
	"carillon/backend/offload"
	"carillon/internal/errcode"
)

// emptyChain returns a chain without weights, on a fake GPU with the given units of memory, and a fault as for fakegpu.ParseFault.
func emptyChain(t *testing.T, units int64, faultText string) *chain {
	fault, err := fakegpu.ParseFault(faultText, 1)
	if err != nil {
		t.Fatal(err)
	}

	c := &chain{}
	none := func(compute.Executable) int64 { return 0 }
	c.Device = offload.New(fakegpu.New(backendtest.Go(t).Compute(), units*unit+unit/2, none, fault), offload.Options{
		Limit:     units*unit + units*unit/30,
		Log:       slog.New(slog.NewTextHandler(&c.log, nil)),
		Temporary: none,
	})
	c.programs = backend.NewPrograms(c.Device)
	return c
}

// sumsOfBits implements offload.Checksums. It downloads the buffers, which a real one would not.
func sumsOfBits(all []compute.Buffer) (sums []uint64, _ error) {
	for _, b := range all {
		values, err := backend.Download[float32](b)
		if err != nil {
			return nil, err
		}

		var sum uint64
		for _, x := range values {
			sum += uint64(math.Float32bits(x))
		}
		sums = append(sums, sum)
	}
	return sums, nil
}

// spread gives the chains twelve blocks, of which each may own the given number.
func spread(t *testing.T, owned int64, chains ...*chain) {
	var devices []*offload.Device
	var checksums []offload.Checksums
	for _, c := range chains {
		devices = append(devices, c.Device)
		checksums = append(checksums, sumsOfBits)
	}

	s := offload.NewSpread(devices, checksums, owned*unit)
	for block := range 12 {
		buffers, err := s.Add(filled(float32(block)), vector)
		if err != nil {
			t.Fatal(err)
		}
		for i, c := range chains {
			c.weights = append(c.weights, buffers[i])
		}
	}
}

func TestSpreadWeightsComeFromTheirOwners(t *testing.T) {
	// Each pass uploads its input. If the devices may own three blocks each, three more stay on the host.
	for owned, mostUp := range map[int64]int64{4: 1, 3: 1 + 3} {
		chains := []*chain{emptyChain(t, 8, ""), emptyChain(t, 8, ""), emptyChain(t, 8, "")}
		spread(t, owned, chains...)

		var passes sync.WaitGroup
		for _, c := range chains {
			passes.Go(func() {
				for range 3 {
					before := c.Stats().Peer
					up, _ := c.forward(t, false)
					if peer := (c.Stats().Peer - before) / unit; up > mostUp || peer < owned || c.log.Len() > 0 {
						t.Errorf("with %d blocks each, %d came from the host and %d from the others. Log: %s", owned, up, peer, &c.log)
					}
				}
			})
		}
		passes.Wait()
	}
}

// forward checks the results.
func TestAWrongCopyIsReplacedFromTheHost(t *testing.T) {
	faulty, healthy := emptyChain(t, 10, "0@3:copy"), emptyChain(t, 10, "")
	spread(t, 6, faulty, healthy)

	faulty.forward(t, false)
	if log := faulty.log.String(); strings.Count(log, "now come from the host") != 1 {
		t.Errorf("the log is %q", log)
	}

	healthy.forward(t, false)
	if peer := healthy.Stats().Peer; peer > 0 {
		t.Errorf("the other device has still copied %d bytes", peer)
	}
}

func TestAWrongUploadToTheOwnerIsFound(t *testing.T) {
	ofChangedValues := func(all []compute.Buffer) ([]uint64, error) { return make([]uint64, len(all)), nil }

	devices := []*offload.Device{emptyChain(t, 10, "").Device, emptyChain(t, 10, "").Device}
	s := offload.NewSpread(devices, []offload.Checksums{ofChangedValues, sumsOfBits}, 6*unit)

	if _, err := s.Add(filled(1), vector); errcode.Of(err) != errcode.WrongResults {
		t.Errorf("got %v, want an error about wrong results", err)
	}
}

func TestWeightsOfALostOwnerComeFromTheHost(t *testing.T) {
	survivor, lost := emptyChain(t, 10, ""), emptyChain(t, 10, "")
	spread(t, 6, survivor, lost)
	if err := backend.Free(lost.weights...); err != nil {
		t.Fatal(err)
	}

	if up, _ := survivor.forward(t, false); up != 1+6 {
		t.Errorf("%d units came from the host, want 7", up)
	}
}

func TestACopyPassesTheHostOnlyIfItMust(t *testing.T) {
	from, to := emptyChain(t, 2, ""), emptyChain(t, 2, "")

	// The first of these buffers is evicted for the third.
	var all []compute.Buffer
	for i := range 3 {
		b, err := from.BufferFromFlatData(0, filled(float32(i)), vector)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, b)
	}

	for i, b := range all {
		copied, err := to.CopyFrom(b)
		if err != nil {
			t.Fatal(err)
		}

		got, err := backend.Download[float32](copied)
		if peer := to.Stats().Peer / unit; err != nil || got[5] != float32(i) || peer != int64(i) {
			t.Errorf("buffer %d has the value %v after %d direct copies, %v", i, got[5], peer, err)
		}
	}
}
