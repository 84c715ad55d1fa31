package wire

import (
	"bytes"
	"fmt"
	"syscall"
	"testing"
	"time"

	"carillon/allreduce"
	"carillon/cluster/pki/pkitest"
	"carillon/job"
	"carillon/job/rng"
)

// cpu returns the processor time that this process has used.
func cpu() time.Duration {
	var u syscall.Rusage
	syscall.Getrusage(syscall.RUSAGE_SELF, &u)
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// reportCPU reports the processor time per operation and node.
func reportCPU(b *testing.B, nodes int, since time.Duration) {
	b.ReportMetric(float64((cpu()-since).Microseconds())/float64(b.N*nodes), "cpu-µs/op/node")
}

// All nodes run in this process, so the wall time is that of all of them together.
func BenchmarkExchange(b *testing.B) {
	for _, n := range []int{2, 3} {
		for _, size := range []int{200, 12_000, 1 << 20} {
			b.Run(fmt.Sprintf("nodes=%d/bytes=%d", n, size), func(b *testing.B) {
				links, peers := openNodes(b, n)
				meshes := form(b, links, peers, 1, nil)
				message := make([]byte, size)
				start := cpu()
				b.ResetTimer()
				noErrors(b, everyRank(n, func(r int) error {
					out := toOthers(n, r, message)
					from := others(n, r)
					for i := range b.N {
						meshes[r].Begin(uint64(i+1), 0)
						if _, err := meshes[r].Exchange(b.Context(), hop0, out, from, anySize); err != nil {
							return err
						}
					}
					return nil
				}))
				reportCPU(b, n, start)
			})
		}
	}
}

// BenchmarkSum all-reduces the integers of eight lanes in q8, over TLS. It includes the agreement on exponents,
// but neither the quantization nor the update.
func BenchmarkSum(b *testing.B) {
	for _, nodes := range []int{2, 3, 8} {
		for _, values := range []int{1 << 12, 1 << 15, 1 << 18, 1 << 21, 25 << 20} {
			for _, alg := range []allreduce.Algorithm{allreduce.Auto, allreduce.FanOut, allreduce.TwoShot, allreduce.Ring} {
				b.Run(fmt.Sprintf("nodes=%d/values=%d/%v", nodes, values, alg), func(b *testing.B) {
					benchmarkSum(b, meshesOverTLS(b, nodes), values, alg)
				})
			}
		}
	}
}

func meshesOverTLS(b testing.TB, nodes int) []*Mesh {
	authority := pkitest.New(b)
	links := make([]*Links, nodes)
	peers := make([]Peer, nodes)
	for r := range nodes {
		links[r], peers[r] = openTLS(b, authority, job.NodeID(fmt.Sprintf("n%d-a", r)))
	}
	return form(b, links, peers, 1, nil)
}

func benchmarkSum(b *testing.B, meshes []*Mesh, values int, alg allreduce.Algorithm) {
	q, err := allreduce.NewQuantizer(allreduce.Q8, 8)
	if err != nil {
		b.Fatal(err)
	}

	n := len(meshes)
	noise := rng.NewKey(1, rng.ForRequantize)
	own := make([]int32, values)
	top := uint32(127 * 8 / n / 2) // half of the largest sum of a node's lanes
	for i := range own {
		own[i] = int32(noise.Uint32(uint64(i))%(2*top+1) - top)
	}

	sums := make([][]int32, n)
	exps := make([][]byte, n)
	var wall, used time.Duration
	for step := uint64(1); b.Loop(); step++ {
		for r := range n {
			sums[r] = append(sums[r][:0], own...)
			exps[r] = bytes.Repeat([]byte{120}, allreduce.Blocks(values))
		}

		began := time.Now()
		before := cpu()
		noErrors(b, everyRank(n, func(r int) error {
			meshes[r].Begin(step, 0)
			if _, _, err := allreduce.Agree(b.Context(), meshes[r], exps[r], allreduce.Counters{}, nil); err != nil {
				return err
			}
			return allreduce.Sum(b.Context(), meshes[r], alg, q, sums[r], exps[r], noise)
		}))
		wall += time.Since(began)
		used += cpu() - before
	}

	b.ReportMetric(float64(wall)/float64(b.N), "ns/op")
	b.ReportMetric(float64(used)/float64(n)/float64(meshes[0].BytesSent()), "cpu-ns/B")
}
