package allreduce_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math"
	"runtime"
	"slices"
	"testing"

	"carillon/allreduce"
	"carillon/allreduce/ringtest"
)

// manyValues is enough for several cores to share the work.
const manyValues = 5*512*allreduce.Block + 77

func TestSameBitsOnAnyNumberOfCores(t *testing.T) {
	lanes := dense(2, manyValues)
	for b := 0; b < manyValues; b += 3 * allreduce.Block { // Every third block is absent.
		end := min(b+allreduce.Block, manyValues)
		clear(lanes[0][b:end])
		clear(lanes[1][b:end])
	}

	for _, codec := range codecs {
		one := onCores(t, 1, codec, lanes)
		for _, cores := range []int{2, 3, 8} {
			if got := onCores(t, cores, codec, lanes); !bytes.Equal(got, one) {
				t.Errorf("%s: %d cores give other bits than one", codec, cores)
			}
		}
	}
}

func TestSameBitsOfTwoNodesOnAnyNumberOfCores(t *testing.T) {
	lanes := dense(2, manyValues)
	clear(lanes[0][:3*allreduce.Block])
	clear(lanes[1][:3*allreduce.Block])
	q := quantizer(t, allreduce.Q8, len(lanes))

	var want []byte
	for _, cores := range []int{1, 4} {
		was := runtime.GOMAXPROCS(cores)
		for _, alg := range []allreduce.Algorithm{allreduce.TwoShot, allreduce.Ring, allreduce.FanOut} {
			got := make([][]byte, 2)
			errs := ringtest.Each(ringtest.New(2).Meshes(), func(m allreduce.Mesh) (err error) {
				got[m.Rank()], _, err = ringtest.Step(t.Context(), m, alg, q, lanes, 3)
				return err
			})

			if want == nil {
				want = got[0]
			}
			if err := errors.Join(errs...); err != nil || !bytes.Equal(got[0], want) || !bytes.Equal(got[1], want) {
				t.Errorf("%v on %d cores: other bits (%v)", alg, cores, err)
			}
		}
		runtime.GOMAXPROCS(was)
	}
}

// Canonical uses the memory of an earlier canonical form again, with every codec.
func TestCanonicalReusesMemory(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(3))
	g := dense(1, manyValues)[0]

	for _, codec := range codecs {
		q := quantizer(t, codec, 1)
		sum := make([]int32, manyValues)
		exps := make([]byte, allreduce.Blocks(manyValues))
		allreduce.MaxExponents(exps, g)
		q.SumLanes(sum, exps, allreduce.Lane{Gradient: g, Noise: laneKey(0)})

		first := allreduce.Canonical(nil, exps, sum, allreduce.Counters{1})
		want := slices.Clone(first)
		second := allreduce.Canonical(first[:0], exps, sum, allreduce.Counters{1})
		if &second[0] != &first[0] || !bytes.Equal(second, want) {
			t.Errorf("%s: other memory or other bytes", codec)
		}
	}
}

// onCores adds up lanes on a number of cores, and returns the canonical form of the sum
// followed by its floats.
func onCores(t *testing.T, cores int, codec allreduce.Codec, lanes [][]float32) []byte {
	t.Helper()
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(cores))

	q := quantizer(t, codec, len(lanes))
	sum := make([]int32, manyValues)
	exps := make([]byte, allreduce.Blocks(manyValues))
	for _, g := range lanes {
		allreduce.MaxExponents(exps, g)
	}

	var keyed []allreduce.Lane
	for i, g := range lanes {
		keyed = append(keyed, allreduce.Lane{Gradient: g, Noise: laneKey(i)})
	}
	q.SumLanes(sum, exps, keyed...)
	q.Requantize(sum, exps, requantizing, 0)

	all := allreduce.Canonical(nil, exps, sum, allreduce.Counters{1, 2})
	back, values, counters, err := allreduce.ParseCanonical(all, manyValues)
	if err != nil || !slices.Equal(back, exps) || !slices.Equal(values, sum) || counters != (allreduce.Counters{1, 2}) {
		t.Errorf("%s on %d cores: the canonical form is parsed to another sum (%v)", codec, cores, err)
	}

	floats, err := q.Floats(sum, exps)
	if err != nil {
		t.Fatalf("%s on %d cores: %v", codec, cores, err)
	}

	for _, x := range floats {
		all = binary.LittleEndian.AppendUint32(all, math.Float32bits(x))
	}
	return all
}
