package train

import (
	"context"
	"errors"
	"time"

	"carillon/engine"
	"carillon/train/roster"
)

// A node measures its pace, the time that it takes per lane and per token, so that the leader can give faster nodes
// more lanes (cluster/PROTOCOL.md#lanes-follow-the-measured-speed).

const (
	// Each step gives one sample of the speed. A measurement lasts for at least paceSteps samples and paceTime. Its
	// result is the fastest sample, because noise only ever adds time.
	paceSteps = 3
	paceTime  = 5 * time.Second
	// The reported pace is the fastest of the last paceHistory measurements. A measurement that is clearSlowdown times
	// slower than that discards the history, so that a real slowdown shows at once.
	paceHistory   = 3
	clearSlowdown = 2.5
	// spareInterval is how often a node takes a sample after it was left out of the roster for being too slow.
	spareInterval = 20 * time.Second
)

// paceMeter measures a node's pace. Only the trainer's goroutine uses it.
type paceMeter struct {
	member  roster.Member // this node's roster entry, with its lanes, at the time of the last sample
	step    uint64        // last step in which all of the member's lanes had examples
	fastest roster.Pace   // fastest sample of the current measurement
	samples int
	began   time.Time
	history []roster.Pace // the last measurements
}

// add records the timing of a member's lanes as a sample, and returns the pace if that completes a measurement.
func (m *paceMeter) add(now time.Time, member roster.Member, timing engine.Timing) (_ roster.Pace, complete bool) {
	// At the end of an epoch, some lanes may have no examples. Skip such a step, which would look too fast.
	if timing.Lanes == 0 || timing.Lanes < len(member.Lanes) {
		return roster.Pace{}, false
	}

	lane := timing.Took.Seconds() / float64(member.Rounds())
	sample := roster.Pace{Lane: lane, Token: lane * float64(timing.Lanes) / float64(timing.Tokens)}

	// Start over if the number of lanes has changed. The old samples are not comparable, because a CPU uses its cores
	// less efficiently with few lanes than with many.
	if len(member.Lanes) != len(m.member.Lanes) {
		*m = paceMeter{}
	}
	if m.samples == 0 {
		m.fastest = sample
		m.began = now.Add(-timing.Took)
	}

	m.member = member
	m.step = timing.Step
	m.fastest = fastest(m.fastest, sample)
	m.samples++

	if m.samples < paceSteps || now.Sub(m.began) < paceTime {
		return roster.Pace{}, false
	}

	m.samples = 0
	if m.fastest.Lane >= clearSlowdown*fastest(m.fastest, m.history...).Lane {
		m.history = nil
	}

	expired := max(0, len(m.history)+1-paceHistory)
	m.history = append(m.history[expired:], m.fastest)
	return fastest(m.fastest, m.history...), true
}

func fastest(p roster.Pace, others ...roster.Pace) roster.Pace {
	for _, o := range others {
		p = roster.Pace{Lane: min(p.Lane, o.Lane), Token: min(p.Token, o.Token)}
	}
	return p
}

// notePace adds a sample. If that completes a measurement, the next heartbeats report the new pace.
func (t *Trainer) notePace(member roster.Member, timing engine.Timing) {
	if p, complete := t.meter.add(time.Now(), member, timing); complete {
		t.pace.Store(&p)
	}
}

// awaitAsSpare waits until ready returns true or ctx ends. Meanwhile it runs the test batch when that is due. A node
// that was left out for being too slow also keeps measuring its pace.
func (t *Trainer) awaitAsSpare(ctx context.Context, ready func() bool) error {
	for {
		interval, cancel := context.WithTimeout(ctx, spareInterval)
		err := t.health.idle(interval, ready)
		cancel()

		intervalEnded := errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil
		if !intervalEnded {
			return err
		}

		if err := t.measureSpare(ctx); err != nil {
			return err
		}
	}
}

// measureSpare samples the pace of a node that was left out for being too slow, so that the leader learns when it
// has become faster. It recomputes the node's last lanes, and discards the result. Its errors are fatal.
func (t *Trainer) measureSpare(ctx context.Context) error {
	tooSlow := t.membership.roster().IsStraggler(t.cfg.Self.Name())
	if !tooSlow {
		return nil
	}

	// A new roster may need this node at any time, so keep the measurement short: run only as many lanes as the
	// engine computes in parallel.
	member := t.meter.member
	member.Lanes = member.Lanes[:min(len(member.Lanes), t.engine.Concurrency())]

	lanes := t.engine.Begin(t.meter.step, member.Lanes)
	defer t.engine.DropLanes()

	for bucket := t.cfg.Model.Buckets.Count() - 1; bucket >= 0; bucket-- {
		_, err := lanes.Backward(ctx, bucket)
		if engine.IsTransient(err) {
			return nil
		}
		if err != nil {
			return fatal(err)
		}
	}

	t.notePace(member, lanes.Timing())
	return nil
}
