package node

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"os"
	"sync"
	"time"

	"carillon/internal/cluster/wire"
	"carillon/internal/errcode"
	"carillon/job"
	"carillon/train"
	"carillon/train/roster"
)

// heartbeatInterval is the time between two heartbeats. News (a step, a failed sum) is sent
// at once.
const heartbeatInterval = 100 * time.Millisecond

// report is the content of the next heartbeat.
type report struct {
	activity train.Activity // what it reads from the store

	mu           sync.Mutex // guards the fields below
	state        string     // for display
	model        *Model     // nil until the programs are compiled
	failure      error      // it ends the job
	badDevices   []int      // the devices that failure is about; nil: all
	leaving      bool
	askedToLeave bool           // else it leaves because it cannot continue
	restart      bool           // it must be restarted
	trainer      *train.Trainer // nil until the node is ready
	saver        *saver
	generation   uint64         // the job's generation when trainer was made
	damagedStep  uint64         // step of the newest checkpoint, if this node cannot read it
	records      []train.Record // step records that the leader has not written yet
	jobInfo      wire.JobInfo
	othersTrain  bool      // the leader's last reply had a roster
	savedStep    uint64    // as the leader has said last
	lastReply    time.Time // when a leader last replied
	keptOut      string    // the leader's last NodeReply.KeptOut
	reachability reachability
	foreignSince time.Time     // since when the leader does not know this node's roster
	began        time.Time     // of its first heartbeat
	startup      time.Duration // from then until it was ready
}

var _ train.Reporter = (*node)(nil)

// Stepped reports a finished step. The record is sent until the leader has written it.
func (n *node) Stepped(r train.Record) {
	n.report.mu.Lock()
	n.report.records = append(n.report.records, r)
	if r.Seconds > 0 { // this node ran the step; it did not fetch the sum
		n.report.reachability.removals = 0
	}
	if n.report.model != nil {
		n.report.model.Stepped()
	}
	n.report.mu.Unlock()
	n.Changed()
}

// Changed sends a heartbeat now.
func (n *node) Changed() {
	select {
	case n.wake <- struct{}{}:
	default: // it will be sent anyway
	}
}

func (n *node) setState(state string) {
	n.report.mu.Lock()
	n.report.state = state
	n.report.mu.Unlock()
	n.log.Info(state)
	n.Changed()
}

// setCompiled reports that the programs are compiled, the backend's fingerprint, and from now on its devices.
func (n *node) setCompiled(m *Model) {
	n.report.mu.Lock()
	n.report.model = m
	n.report.mu.Unlock()
	n.setState("compiled")
}

// setReady reports that this node can train.
func (n *node) setReady(t *train.Trainer, s *saver, generation uint64) {
	n.report.mu.Lock()
	n.report.trainer = t
	n.report.saver = s
	n.report.generation = generation
	n.report.startup = time.Since(n.report.began)
	n.report.mu.Unlock()
	n.setState("ready")
}

// heartbeatLoop sends heartbeats until ctx ends: every heartbeatInterval, and when there is
// news.
func (n *node) heartbeatLoop(ctx context.Context) {
	tick := time.NewTicker(heartbeatInterval)
	defer tick.Stop()
	for {
		n.sendHeartbeat(ctx)
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		case <-n.wake:
		case r := <-n.Control.Rosters():
			n.offerRoster(r)
		}
	}
}

func (n *node) sendHeartbeat(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	hb := n.newHeartbeat()
	reply, err := n.Control.SendHeartbeat(ctx, hb)
	if err != nil {
		n.noteUnanswered() // there may be no leader; the next heartbeat reports everything again
		n.leaveWithoutLeader(hb.Step)
		return
	}
	n.applyReply(hb, reply)
}

// fail ends this node's work, and reports the error in the next heartbeat.
func (n *node) fail(err error) {
	n.report.mu.Lock()
	n.report.failure = err
	n.report.mu.Unlock()
	n.cancelWork(err)
	n.Changed()
}

// sendLastHeartbeat reports that this node ends, and the error if there was one.
func (n *node) sendLastHeartbeat(ctx context.Context, err error) {
	n.report.mu.Lock()
	n.report.leaving = true
	if err != nil && ctx.Err() == nil && !errors.Is(err, ErrLeft) {
		n.report.failure = err
	}
	n.report.mu.Unlock()
	n.sendHeartbeat(context.WithoutCancel(ctx))
}

// newHeartbeat returns a heartbeat with all that this node has to report.
func (n *node) newHeartbeat() wire.NodeHeartbeat {
	n.report.mu.Lock()
	defer n.report.mu.Unlock()
	n.report.began = cmp.Or(n.report.began, time.Now())
	b := wire.NodeHeartbeat{
		Version:      wire.Version,
		Job:          n.cfg.Job,
		Submission:   n.report.jobInfo.Submission,
		ID:           n.ID,
		Name:         n.cfg.Name,
		Addr:         n.Links.Addr(),
		Host:         hostname(),
		PID:          os.Getpid(),
		State:        n.report.state,
		Activity:     n.report.activity.String(),
		JoinAfter:    drillOf(n.cfg.Drills, job.DrillJoin, n.cfg.Name).Step,
		Leaving:      n.report.leaving,
		GaveUp:       n.report.leaving && !n.report.askedToLeave,
		Records:      n.report.records[:min(len(n.report.records), maxRecords)],
		RefusedCount: n.Links.Refused(),
		Startup:      n.report.startup,
	}
	b.ErrorCode, b.Error = errcode.Split(withCause(n.report.failure))
	b.BadDevices = n.report.badDevices
	if m := n.report.model; m != nil {
		working, failed := m.Devices()
		b.Fingerprint = m.Fingerprint
		b.DeviceCount = uint8(len(working))
		b.FailedDevices = uint8(failed)
		b.Kind = m.Kind
		b.XLAFlags = m.XLAFlags
		if failed > 0 {
			b.Working = working
		}
	}
	if n.report.trainer != nil {
		s := n.report.trainer.Status()
		b.Ready, b.Roster, b.Step, b.Digest = true, s.Roster, s.Step, hex.EncodeToString(s.Digest[:])
		b.Failed = s.Failed
		b.Suspects = s.Suspects
		b.Finished = s.Finished
		b.Stopped = s.Stopped
		b.Holding = s.Holding
		b.Stalled = s.Stalled
		b.AwaitsSave = s.AwaitsSave
		b.Untested = s.Untested
		b.Pace = s.Pace
		b.Following, b.Unreachable = s.Following.Roster, s.Following.Unreachable
		b.NeedsPause = s.Following.NeedsPause
		b.Activity = cmp.Or(b.Activity, s.Activity)
		if s.Following.TooSlow {
			b.State = "too slow to join"
		}
		if e := s.Eval; e.Step > 0 {
			b.Eval = &e
		}
		n.report.saver.report(&b)
		b.Identity = n.report.jobInfo.Identity
		b.Generation = n.report.generation
		b.DamagedStep = n.report.damagedStep
	}
	return b
}

// maxRecords is how many records a heartbeat may have. The rest follows with the next one.
const maxRecords = 200

// applyReply passes on what the leader has answered to a heartbeat.
func (n *node) applyReply(hb wire.NodeHeartbeat, reply wire.NodeReply) {
	n.applyRevocations(reply.Revoked)
	if reply.Refused != "" {
		n.cancelWork(errcode.New(reply.RefusedCode, reply.Refused))
		return
	}
	t, s := n.noteReply(reply)
	if reply.Over || reply.Released && (t == nil || hb.Error != "") {
		n.exitNow()
		return
	}
	if reply.Job != nil {
		n.setJobInfo(*reply.Job)
	}
	if reply.Roster != nil {
		n.offerRoster(*reply.Roster)
	}
	if t != nil {
		t.SetOrders(train.Orders{
			Stop: reply.Stop, SaveFrom: reply.SaveFrom, SaveNow: reply.SaveNow, Saved: reply.SavedStep, Final: reply.LastStep,
			Released: reply.Released, Follow: reply.Follow, ContinueAfter: continueAfter(reply), TestThrough: reply.TestThrough,
			StepTime: time.Duration(reply.StepSeconds * float64(time.Second)),
		})
		s.acknowledge(reply.ChunkEpoch)
		s.setUrgent(reply.SaveNow)
		s.setCommitted(reply.SavedStep)
		s.storeChunks(reply.WantStep, reply.WantChunks)
	}
	n.checkRoster(reply.Foreign)
}

// noteReply updates the report, and returns its trainer and saver, which may be nil.
func (n *node) noteReply(reply wire.NodeReply) (*train.Trainer, *saver) {
	r := &n.report
	r.mu.Lock()
	defer r.mu.Unlock()
	before := len(r.records)
	for len(r.records) > 0 && r.records[0].Step <= reply.Recorded {
		r.records = r.records[1:]
	}
	if len(r.records) > maxRecords && len(r.records) < before { // the leader takes more
		n.Changed()
	}
	if reply.KeptOut != r.keptOut && reply.KeptOut != "" {
		n.log.Warn("this node is kept out of the roster", "why", reply.KeptOut)
	}
	r.keptOut = reply.KeptOut
	r.savedStep = max(r.savedStep, reply.SavedStep)
	r.lastReply = time.Now()
	r.othersTrain = reply.Roster != nil
	return r.trainer, r.saver
}

// othersTrain reports whether the job has a roster, before this node is ready.
func (n *node) othersTrain() bool {
	n.report.mu.Lock()
	defer n.report.mu.Unlock()
	return n.report.othersTrain
}

func hostname() string {
	h, err := os.Hostname()
	if err != nil {
		return "unknown"
	}
	return h
}

// setJobInfo stores what the coordinators have sent about the job.
func (n *node) setJobInfo(info wire.JobInfo) {
	n.report.mu.Lock()
	if n.report.jobInfo.DataHash == "" { // else work has begun with it
		n.report.jobInfo = info
	}
	n.report.mu.Unlock()
	select {
	case n.jobChanged <- struct{}{}:
	default: // awaitJobInfo will look anyway
	}
}

// offerRoster passes a roster to the trainer. Before there is one, no roster has this node.
func (n *node) offerRoster(r roster.Roster) {
	n.report.mu.Lock()
	t := n.report.trainer
	unreachable := n.cfg.ViaHub && len(n.cfg.Coordinators) > 1 && !n.report.leaving && n.report.reachability.update(r, n.ID)
	n.report.mu.Unlock()
	n.Links.Expect(r)
	if t != nil {
		t.Offer(r)
	}
	if unreachable {
		n.exitForRestart(errUnreachable)
	}
}
