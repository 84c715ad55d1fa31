package leader

import (
	"context"
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"carillon/cluster/ledger"
	"carillon/cluster/schedule"
	"carillon/cluster/wire"
	"carillon/job"
	"carillon/train/roster"
)

// trainingOn returns a leader whose job has n members, and the heartbeats of the members and of their machines.
func trainingOn(b *testing.B, n int) (l *Leader, nodes []wire.NodeHeartbeat, machines []wire.MachineHeartbeat) {
	ctx, cancel := context.WithCancel(b.Context())
	l = newLeader(&alone{}, b.TempDir())
	b.Cleanup(func() {
		cancel()
		l.stepDown()
		l.Wait()
	})

	l.lead(ctx)
	if err := l.Submit(User{}, submission(b, "j", fmt.Sprintf("lanes: %d\nnodes: %[1]d\n", n))); err != nil {
		b.Fatal(err)
	}

	for i := range n {
		name := fmt.Sprintf("gpu-%03d", i)
		pace := roster.Pace{Lane: 1 + float64(i)/1e4, Token: 0.001}
		nodes = append(nodes, wire.NodeHeartbeat{
			Job: "j", ID: job.NewNodeID(name), Ready: true, Fingerprint: "aa", Kind: "cuda", Pace: pace,
		})
		machines = append(machines, wire.MachineHeartbeat{ID: job.NewNodeID(name), Offer: schedule.Offer{Kind: "cuda", Accelerators: 1}})
	}

	for len(l.oldestJob().Roster.Members) == 0 {
		send(l.Heartbeat, nodes)
		send(l.MachineHeartbeat, machines)
		l.lead(ctx)
	}
	for i := range nodes {
		nodes[i].Roster = l.oldestJob().Roster.Number
	}
	return l, nodes, machines
}

func send[Heartbeat, Reply any](to func(Heartbeat) Reply, all []Heartbeat) {
	for _, hb := range all {
		to(hb)
	}
}

// BenchmarkLeader measures one second of the leader's work while a job trains, without NATS and TLS: ten heartbeats of each
// node, two of each machine, and the turns of the loop.
func BenchmarkLeader(b *testing.B) {
	for _, n := range []int{64, 128, 256} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			l, nodes, machines := trainingOn(b, n)
			for b.Loop() {
				for turn := range int(time.Second / tickInterval) {
					if turn%2 == 0 {
						send(l.Heartbeat, nodes)
					}
					if turn%10 == 0 {
						send(l.MachineHeartbeat, machines)
					}
					l.housekeep(time.Now())
					l.lead(b.Context())
				}
			}
			b.ReportMetric(100*b.Elapsed().Seconds()/float64(b.N), "%core")
		})
	}
}

// BenchmarkSplitNetwork measures the decision after a third of the members has repeatedly failed to reach the rest.
func BenchmarkSplitNetwork(b *testing.B) {
	for _, n := range []int{64, 128, 256} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			l, _, _ := trainingOn(b, n)
			v := l.view(time.Now(), l.term.jobs["j"], l.oldestJob())
			cur, beats := v.job.Roster, v.rosterHeartbeats(v.nodes)
			for i := range beats {
				beats[i].Failed = true
				beats[i].LastSeen = v.now
				for k, other := range beats {
					if (i < n/3) != (k < n/3) {
						beats[i].Suspects = append(beats[i].Suspects, other.ID)
					}
				}
			}

			var next roster.Roster
			for len(next.Members) != n-n/3 {
				if len(next.Members) > 0 {
					cur = next
				}
				for i := range beats {
					beats[i].Roster = cur.Number
				}
				next, _ = roster.Next(v.now, cur, beats, v.policy())
			}

			for b.Loop() {
				roster.Next(v.now, cur, beats, v.policy())
			}

			text, _ := json.Marshal(ledger.Entry{Roster: &next})
			b.ReportMetric(float64(len(text))/1e3, "kB/roster")
		})
	}
}
