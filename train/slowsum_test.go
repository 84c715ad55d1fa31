package train

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"carillon/allreduce"
	"carillon/internal/testtool"
	"carillon/job"
	"carillon/train/roster"
)

// slowSums are links that need some minutes for each all-reduce.
type slowSums struct{ *member }

func (l slowSums) Form(ctx context.Context, r roster.Roster, broken func(job.NodeID, error)) (Mesh, error) {
	m, err := l.member.Form(ctx, r, broken)
	return &slowMesh{Mesh: m}, err
}

type slowMesh struct {
	Mesh
	sent atomic.Uint64
}

func (m *slowMesh) BytesSent() uint64 { return m.sent.Load() }

func (m *slowMesh) Exchange(ctx context.Context, hop allreduce.Hop, out [][]byte, from []int, limit int) ([][]byte, error) {
	if hop == (allreduce.Hop{Phase: allreduce.PhaseReduce}) {
		for range 20 {
			select {
			case <-time.After(10 * time.Second):
				m.sent.Add(1 << 20)
			case <-ctx.Done():
				return nil, context.Cause(ctx)
			}
		}
	}
	return m.Mesh.Exchange(ctx, hop, out, from, limit)
}

// An all-reduce may take as long as it needs, on a slow network or for a large model, and so may the
// gradients of a slow node. The others wait as long as somebody makes progress.
func TestSumsMayTakeLong(t *testing.T) {
	want := oneNodeOutcome(t)
	for name, slow := range map[string]func(s *system) *member{
		"network": func(s *system) *member {
			return s.start("slow", func(c *Config) { c.Links = slowSums{c.Links.(*member)} })
		},
		"node": func(s *system) *member {
			m := s.start("slow")
			m.pace = 6 * time.Minute
			return m
		},
	} {
		t.Run(name, func(t *testing.T) {
			testtool.Bubble(t, func(t *testing.T) {
				s := newSystem(t)
				m := []*member{slow(s), s.start("n2")}

				s.offer(s.roster(roster.Forced, m...))
				s.every(time.Minute, "the end, or a failed sum", func() bool {
					return (m[0].ended() && m[1].ended()) || m[1].trainer.Status().Failed
				})

				if m[1].trainer.Status().Failed {
					t.Errorf("the sum of step %d has failed", m[1].trainer.Status().Step+1)
					m[0].stop()
					m[1].stop()
					s.join()
					return
				}
				s.checkOutcome(want)
			})
		})
	}
}
