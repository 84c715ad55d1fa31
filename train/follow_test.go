package train

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"carillon/allreduce"
	"carillon/engine"
	"carillon/internal/testtool"
	"carillon/job"
	"carillon/train/nettest"
	"carillon/train/roster"
)

// slowLinks are a node's links over a network with a limited rate.
type slowLinks struct {
	*member
	rate float64 // bytes of sums and slices per second

	mu   sync.Mutex
	free time.Time // when the network has sent all answers so far
}

// stall delays all answers, like a network that loses packets.
func (l *slowLinks) stall(d time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.free = time.Now().Add(d)
}

// over returns a Config option that limits a node's network to rate bytes per second.
func over(rate float64) func(*Config) {
	return func(c *Config) { c.Links = &slowLinks{member: c.Links.(*member), rate: rate} }
}

func (l *slowLinks) Request(ctx context.Context, to roster.Member, verb string, payload []byte) ([]byte, error) {
	answer, err := l.member.Request(ctx, to, verb, payload)
	if verb == verbHandshake || err != nil {
		return answer, err
	}

	l.mu.Lock()
	if now := time.Now(); l.free.Before(now) {
		l.free = now
	}
	l.free = l.free.Add(time.Duration(float64(len(answer)-answerHeader) / l.rate * float64(time.Second)))
	arrival := time.After(time.Until(l.free))
	l.mu.Unlock()

	select {
	case <-arrival:
		return answer, err
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// largeJob returns a system whose nodes keep one sum, as they do in full fine-tuning of a large model. A step of
// two nodes takes 1.2 s. The state has 12,000 bytes, and a sum about 1,100.
func largeJob(t *testing.T, steps uint64) *system {
	s := newSystem(t)
	s.slice = 2
	s.kept = 1
	s.steps = steps
	s.spec.MaxSteps = int(steps)
	return s
}

// follow lets members train, and another node follow them from step 3.
func (s *system) follow(late *member, members ...*member) {
	s.offer(s.roster(roster.Forced, members...))
	s.until("step 3", members[0].at(3))
	late.trainer.SetOrders(Orders{Follow: true})
}

// A machine joins although the state changes many times while it is fetched, and the others
// do not wait for it.
func TestJoinerOfALargeJob(t *testing.T) {
	want := oneNodeOutcome(t, func(s *system) { s.steps, s.spec.MaxSteps = 60, 60 })
	testtool.Bubble(t, func(t *testing.T) {
		s := largeJob(t, 60)
		m := s.startAll(2)
		late := s.start("late", over(2000)) // The state takes six seconds, without the sums.
		for _, m := range s.members {
			m.pace = 400 * time.Millisecond
		}

		s.follow(late, m...)
		s.until("it has the state", func() bool { return !late.trainer.Status().Following.Roster.IsZero() })
		s.offer(s.roster(roster.Planned, m[0], m[1], late))
		s.checkOutcome(want)

		joined := slices.IndexFunc(m[0].records, func(r Record) bool { return r.Nodes == 3 })
		if joined < 8 || joined > 40 {
			t.Errorf("the joiner's first step is %d, want one after 8 (it has to fetch the state) and before 40", joined+1)
		}
		for _, r := range m[0].records {
			if r.Seconds > 1.3 {
				t.Errorf("step %d took %.1f s: the others waited for the joiner", r.Step, r.Seconds)
			}
		}
	})
}

// A machine whose network is slower than the job's changes does not join, and says why.
func TestTooSlowJoinerSaysSo(t *testing.T) {
	testtool.Bubble(t, func(t *testing.T) {
		s := largeJob(t, 100)
		m := s.startAll(2)
		late := s.start("late", over(300)) // A sum takes nearly four seconds.
		for _, m := range s.members {
			m.pace = 400 * time.Millisecond
		}

		s.follow(late, m...)
		s.until("it says that it is too slow", func() bool { return late.trainer.Status().Following.TooSlow })
		late.kill()
		s.every(time.Second, "the end", m[0].ended)

		if slices.ContainsFunc(m[0].records, func(r Record) bool { return r.Nodes != 2 || r.Seconds > 1.3 }) {
			t.Error("the others waited for the joiner")
		}
	})
}

// slicesAsked returns how many slices of a member's state were requested.
func (m *member) slicesAsked() int { return m.Requests(verbState) }

// follower starts a job that m trains alone, and a node late that follows it at rate bytes per second.
func follower(t *testing.T, rate float64) (s *system, m, late *member, links *slowLinks) {
	s = largeJob(t, 200)
	m = s.start("n1")
	late = s.start("late", over(rate), func(c *Config) { links = c.Links.(*slowLinks) })
	m.pace = 200 * time.Millisecond

	s.offer(s.roster(roster.Forced, m))
	s.until("step 5", m.at(5))
	late.trainer.SetOrders(Orders{Follow: true})
	return s, m, late, links
}

// A node that follows may leave at any time, also while it fetches a large state.
func TestFollowerLeavesAtOnce(t *testing.T) {
	testtool.Bubble(t, func(t *testing.T) {
		s, m, late, _ := follower(t, 4000)
		s.until("late fetches the state", func() bool { return m.slicesAsked() > 0 })

		late.trainer.SetOrders(Orders{Released: true})
		synctest.Wait()
		if !late.ended() {
			t.Error("late has not ended")
		}

		m.stop()
		s.join()
	})
}

// While a joiner fetches the last sum, the others compute their lanes of the next step. So nobody
// waits for it.
func TestMembersComputeWhileAJoinerCatchesUp(t *testing.T) {
	testtool.Bubble(t, func(t *testing.T) {
		s, m, late, _ := follower(t, 1400) // Fetching a sum takes 0.8 s, and the member's three lanes take 0.6 s.
		s.until("late has the state", func() bool { return !late.trainer.Status().Following.Roster.IsZero() })
		r := s.roster(roster.Planned, m, late)
		s.offer(r)

		first := -1
		s.until("a common step", func() bool {
			s.mu.Lock()
			defer s.mu.Unlock()
			first = slices.IndexFunc(m.records, func(rec Record) bool { return rec.Roster == r.Number })
			return first >= 0
		})
		if took := m.records[first].Seconds; took > 0.3 {
			t.Errorf("the member computed for %.1f s after the joiner had caught up", took)
		}

		late.stop()
		m.stop()
		s.join()
	})
}

// The leader must know when a node that had the state must fetch it again, because then it
// cannot join soon.
func TestFollowerSaysThatItIsBehind(t *testing.T) {
	testtool.Bubble(t, func(t *testing.T) {
		s, m, late, links := follower(t, 4000)
		isNear := func() bool { return !late.trainer.Status().Following.Roster.IsZero() }
		s.until("late has the state", isNear)

		before := m.slicesAsked()
		links.stall(8 * time.Second)
		s.until("late fetches the state again", func() bool { return m.slicesAsked() > before+50 })
		if isNear() {
			t.Error("late reports that it has the state")
		}

		s.until("late has the state again", isNear)
		late.stop()
		m.stop()
		s.join()

		if len(late.records) > 0 {
			t.Errorf("late has reported %d steps, although it has never trained", len(late.records))
		}
	})
}

// A node that cannot reach a member does not try to join, and fetches nothing.
func TestFollowerThatMissesAMember(t *testing.T) {
	testtool.Bubble(t, func(t *testing.T) {
		s := largeJob(t, 400)
		m := s.startAll(2)
		late := s.start("late", over(40000))
		m[0].pace = 100 * time.Millisecond
		s.net.Break(nettest.Fault{Firewall: true}, nettest.Way{From: "late", To: "n2"})

		s.follow(late, m...)
		s.until("it notices", func() bool { return len(late.trainer.Status().Following.Unreachable) > 0 })

		s.every(time.Second, "step 390", m[0].at(390))
		if asked := m[0].slicesAsked(); asked > 0 || !late.trainer.Status().Following.Roster.IsZero() {
			t.Errorf("late asked for %d slices; it reports %+v", asked, late.trainer.Status().Following)
		}
	})
}

// A member that does not answer any more, although it is alive, is suspected.
func TestStalledMemberIsSuspected(t *testing.T) {
	testtool.Bubble(t, func(t *testing.T) {
		s := newSystem(t)
		m := s.startAll(3)
		m[2].deaf = true // n3 never learns of the roster.

		s.offer(s.roster(roster.Forced, m...))
		s.every(time.Second, "the sum fails", func() bool { return m[0].trainer.Status().Failed })
		if got := m[0].trainer.Status().Suspects; !slices.Equal(got, []job.NodeID{m[2].id}) {
			t.Errorf("n1 suspects %v, want n3", got)
		}

		for _, m := range m {
			m.stop()
		}
		s.join()
	})
}

// A node that is not a member cannot disturb the members, whatever it says.
func TestStrangersAreNotHeard(t *testing.T) {
	want := oneNodeOutcome(t)
	for _, tt := range []struct {
		name string
		say  func(s *system) handshake
		err  bool
	}{
		{"it speaks as a member", func(s *system) handshake {
			return handshake{Protocol: Protocol, Node: s.members[1].id, Roster: job.RosterNumber{Incarnation: 1, Count: 1 << 30}}
		}, true},
		{"it claims to be ahead", func(s *system) handshake {
			return handshake{Protocol: Protocol, Node: "stranger", Roster: s.current.Number, Step: 1 << 40}
		}, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			testtool.Bubble(t, func(t *testing.T) {
				s := newSystem(t)
				m := s.startAll(2)
				s.offer(s.roster(roster.Forced, m...))

				s.until("the end, without a failed sum", func() bool {
					if _, err := m[0].trainer.handshaker.answer("stranger", mustJSON(t, tt.say(s))); (err != nil) != tt.err {
						t.Errorf("answer with error %v", err)
					}
					return m[0].ended()
				})
				s.checkOutcome(want)
			})
		})
	}
}

// Heartbeats are answered while a large state is updated.
func TestStatusDuringAnUpdate(t *testing.T) {
	const n = 1 << 23
	s := newSystem(t)
	start := State{W: make([]float32, n), M: make([]float32, n), V: make([]float32, n), Digest: [32]byte{1}}
	m := &member{s: s, Process: s.net.Start("n1", "n1")}
	model := engine.Model{Buckets: engine.Buckets{0, n}}
	tr, err := New(Config{Model: model, Spec: s.spec, Steps: 12, Start: start, Data: s.data, Links: m, Saver: m})
	if err != nil {
		t.Fatal(err)
	}

	integers, exps := tr.updater.buffers(0)
	for i := range exps {
		exps[i] = 120
	}

	done := make(chan error)
	go func() {
		sum := tr.updater.newSum(1, nil)
		sum.counters[allreduce.Tokens] = 100
		err := tr.updater.addBucket(sum, 0, integers, exps)
		if err == nil {
			_, err = tr.replica.stepOnHost(sum, nil)
		}
		done <- err
	}()

	during := 0
	over := time.After(testtool.Limit(t))
	for {
		select {
		case <-over:
			t.Fatal("the update does not end")
		case err := <-done:
			if err != nil || during == 0 {
				t.Errorf("%d calls of Status returned during the update, error %v", during, err)
			}
			return
		default:
			tr.Status()
			if tr.server.isPaused() {
				during++
			}
		}
	}
}

func (s *stateServer) isPaused() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.resumed != nil
}
