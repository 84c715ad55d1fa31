package train

import (
	"bytes"
	"testing"
	"time"

	"github.com/gomlx/compute/dtypes/bfloat16"

	"carillon/allreduce"
	"carillon/engine"
	"carillon/job"
	"carillon/job/rng"
	"carillon/model/precision"
)

// BenchmarkHost measures the host's work in a step of a machine with 8 devices and 64 lanes, in ns for each parameter, and for
// "add" also for each device. Run it with -cpu 1: package model/steptime needs these rates.
func BenchmarkHost(b *testing.B) {
	const (
		bucketSize = 48 << 20
		size       = 3 * bucketSize
		devices    = 8
		lanes      = 64
	)

	u, err := newUpdater(Config{
		Spec: job.Spec{
			Batching:     job.Batching{Lanes: lanes},
			Optimization: job.Optimization{LRScheduler: "constant", AdamBeta1: 0.9, AdamBeta2: 0.999, AdamEpsilon: 1e-8, MaxGradNorm: 1},
			AllReduce:    job.AllReduce{Compression: "q8"},
		},
		Model: engine.Model{Buckets: engine.Buckets{0, bucketSize, 2 * bucketSize, size}},
	})
	if err != nil {
		b.Fatal(err)
	}

	var downloads []allreduce.DeviceSum
	for d := range uint32(devices) {
		values := make([]int16, bucketSize)
		for i := range values {
			values[i] = int16(rng.Key{d}.Uint32(uint64(i))%401) - 200
		}
		downloads = append(downloads, allreduce.DeviceSum{Int16: values})
	}

	var laneExps [][]byte
	for range lanes {
		laneExps = append(laneExps, bytes.Repeat([]byte{120}, allreduce.Blocks(bucketSize)))
	}

	fastest := map[string]float64{}
	measure := func(stage string, parameters int, work func() error) {
		began := time.Now()
		if err := work(); err != nil {
			b.Fatal(err)
		}

		if ns := float64(time.Since(began)) / float64(parameters); fastest[stage] == 0 || ns < fastest[stage] {
			fastest[stage] = ns
		}
	}

	s := State{W: make([]float32, size), M: make([]float32, size), V: make([]float32, size)}
	checksums := s.checksums()
	memory := u.reserve(nil)
	half := make([]bfloat16.BFloat16, size)

	for b.Loop() {
		g := u.newSum(1, memory)
		g.counters[allreduce.Tokens] = 1000

		for bucket := u.buckets.Count() - 1; bucket >= 0; bucket-- {
			sum, exps := u.buffers(bucket)
			measure("add", devices*bucketSize, func() error {
				clear(exps)
				allreduce.MergeExponents(exps, laneExps...)
				allreduce.SumDevices(sum, downloads...)
				return nil
			})
			measure("pack", bucketSize, func() error {
				u.quantizer.Requantize(sum, exps, rng.Key{3, 4}, 0)
				return u.addBucket(g, bucket, sum, exps)
			})
		}

		measure("update", size, func() error {
			checksums, err = u.updateState(&s, checksums, g, nil)
			return err
		})
		measure("convert", size, func() error {
			precision.ToBFloat16(half, s.W)
			return nil
		})
		measure("parse", size, func() error { // Only a joiner does this.
			_, err := u.parseSum(1, g.canonical)
			return err
		})
	}

	for stage, ns := range fastest {
		b.ReportMetric(ns, stage+"-ns/param")
	}
}
