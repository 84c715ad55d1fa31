package node

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"os"
	"sync"
	"time"

	"carillon/cluster/wire"
	"carillon/internal/errcode"
	"carillon/internal/timeouts"
	"carillon/internal/wait"
	"carillon/job"
	"carillon/train"
	"carillon/train/roster"
)

// report holds the node's status, from which heartbeats are built, and what the leader has said in its replies.
type report struct {
	activity train.Activity // progress of a download from the store

	mu           sync.Mutex // guards the fields below
	state        string     // what the node is doing, for display
	model        *Model     // nil until the programs are compiled
	failure      error      // error that ends this node
	badDevices   []int      // devices that caused the failure; nil means all
	leaving      bool
	askedToLeave bool           // false if the node leaves because it cannot continue
	restart      bool           // the node must be restarted
	trainer      *train.Trainer // nil until the node is ready
	saver        *saver
	generation   uint64         // the job's generation when trainer was made
	damagedStep  uint64         // step of the newest checkpoint, if this node cannot read it
	records      []train.Record // metrics of finished steps that the leader has not acknowledged yet
	jobInfo      wire.JobInfo
	othersTrain  bool          // whether the job had a roster, according to the leader's last reply
	savedStep    uint64        // step of the newest checkpoint, according to the leader
	lastReply    time.Time     // when a leader last replied
	interval     time.Duration // the time between two heartbeats that the leader has asked for
	keptOut      string        // why the leader excludes this node from the roster, or ""
	reachability reachability
	foreignSince time.Time     // when the leader began to report this node's roster as unknown
	began        time.Time     // time of the first heartbeat
	startup      time.Duration // time from the first heartbeat until the node was ready
}

var _ train.Reporter = (*node)(nil)

// Stepped reports a finished step. Heartbeats repeat the step's record until the leader acknowledges it.
func (n *node) Stepped(r train.Record) {
	n.report.mu.Lock()
	n.report.records = append(n.report.records, r)
	if r.Seconds > 0 {
		// Only a step that this node took part in has a duration. Taking part proves that the other nodes can reach
		// this one, so reset the count of removals from the roster, which is used to detect that they cannot.
		n.report.reachability.removals = 0
	}
	if n.report.model != nil {
		n.report.model.Stepped()
	}
	n.report.mu.Unlock()

	// In a large cluster, short steps must not raise the rate of heartbeats.
	if n.heartbeatInterval() == timeouts.MinHeartbeatInterval {
		n.Changed()
	}
}

// Changed makes the heartbeat loop send a heartbeat now, because the node's status has changed.
func (n *node) Changed() {
	select {
	case n.wake <- struct{}{}:
	default: // A heartbeat is already pending.
	}
}

func (n *node) setState(state string) {
	n.report.mu.Lock()
	n.report.state = state
	n.report.mu.Unlock()

	n.log.Info(state)
	n.Changed()
}

// setCompiled reports that the programs are compiled. Heartbeats now include the model's fingerprint and devices.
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

// heartbeatLoop sends heartbeats until ctx ends: regularly, and at once when there is news, such as a failed all-reduce.
func (n *node) heartbeatLoop(ctx context.Context) {
	for ctx.Err() == nil {
		began := time.Now()
		n.sendHeartbeat(ctx)
		wait.Sleep(ctx, n.heartbeatInterval()-time.Since(began), n.wake)
	}
}

func (n *node) heartbeatInterval() time.Duration {
	n.report.mu.Lock()
	defer n.report.mu.Unlock()
	return max(timeouts.MinHeartbeatInterval, n.report.interval)
}

// rosterLoop takes the published rosters until ctx ends. They must not wait for the reply to a heartbeat.
func (n *node) rosterLoop(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case r := <-n.Control.Rosters():
			n.offerRoster(r)
		}
	}
}

func (n *node) sendHeartbeat(ctx context.Context) {
	n.report.mu.Lock()
	trainer := n.report.trainer
	n.report.mu.Unlock()

	// The reply can speak only for checkpoints that were begun before the heartbeat.
	var lastSave uint64
	if trainer != nil {
		lastSave = trainer.LastSave()
	}

	hb := n.newHeartbeat()
	reply, err := n.Control.SendHeartbeat(ctx, hb)
	if trainer != nil {
		trainer.ExpectCommit(lastSave, err == nil && reply.Saving)
	}
	if err != nil {
		// There may be no leader. Nothing is lost, because the next heartbeat reports everything again.
		n.noteUnanswered()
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

	// The reply is not needed, so a silent leader must not delay the exit for long.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeouts.Keepalive)
	defer cancel()
	n.sendHeartbeat(ctx)
}

// newHeartbeat returns a heartbeat with all that this node has to report.
func (n *node) newHeartbeat() wire.NodeHeartbeat {
	n.report.mu.Lock()
	defer n.report.mu.Unlock()

	if n.report.began.IsZero() {
		n.report.began = time.Now()
	}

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
	b.ErrorCode, b.Error = errcode.Split(withErrorCode(n.report.failure))
	b.BadDevices = n.report.badDevices

	if m := n.report.model; m != nil {
		working, failed := m.Devices()
		b.Fingerprint = m.Fingerprint
		b.DeviceCount = uint8(len(working))
		b.FailedDevices = uint8(failed)
		b.Kind = m.Kind
		b.DeviceSettings = m.DeviceSettings
		b.XLAFlags = m.XLAFlags
		b.FlashFailure = m.FlashFailure
		if failed > 0 {
			b.Working = working
		}
	}

	if n.report.trainer != nil {
		addTrainerStatus(&b, n.report.trainer.Status())
		n.report.saver.report(&b)
		b.Identity = n.report.jobInfo.Identity
		b.Generation = n.report.generation
		b.DamagedStep = n.report.damagedStep
	}

	return b
}

// addTrainerStatus copies a trainer's status into a heartbeat.
func addTrainerStatus(b *wire.NodeHeartbeat, s train.Status) {
	b.Ready = true
	b.Roster = s.Roster
	b.Step = s.Step
	b.Digest = hex.EncodeToString(s.Digest[:])
	b.Pace = s.Pace
	b.Placement = s.Placement
	b.Activity = cmp.Or(b.Activity, s.Activity)

	b.Failed = s.Failed
	b.Stalled = s.Stalled
	b.Suspects = s.Suspects

	b.Finished = s.Finished
	b.Stopped = s.Stopped
	b.Holding = s.Holding
	b.AwaitsSave = s.AwaitsSave
	b.Untested = s.Untested
	if e := s.Eval; e.Step > 0 {
		b.Eval = &e
	}

	b.Following = s.Following.Roster
	b.Unreachable = s.Following.Unreachable
	b.UnreachableFrom = s.Following.UnreachableFrom
	b.NeedsPause = s.Following.NeedsPause
	if s.Following.TooSlow {
		b.State = "too slow to join"
	}
}

// maxRecords limits the step records in one heartbeat. Later heartbeats carry the rest.
const maxRecords = 200

// applyReply carries out the instructions in the leader's reply to the heartbeat hb.
func (n *node) applyReply(hb wire.NodeHeartbeat, reply wire.NodeReply) {
	n.applyRevocations(reply.Revoked)
	if reply.Refused != "" {
		n.cancelWork(errcode.New(reply.RefusedCode, reply.Refused))
		return
	}

	trainer, saver := n.noteReply(reply)
	notTraining := trainer == nil || hb.Error != ""
	if reply.Over || (reply.Released && notTraining) {
		n.exitNow()
		return
	}

	if reply.Job != nil {
		n.setJobInfo(*reply.Job)
	}
	if reply.Roster != nil {
		n.offerRoster(*reply.Roster)
	}

	if trainer != nil {
		trainer.SetOrders(train.Orders{
			Stop:          reply.Stop,
			SaveSteps:     reply.SaveSteps,
			SaveFrom:      reply.SaveFrom,
			SaveNow:       reply.SaveNow,
			Saved:         reply.SavedStep,
			Best:          reply.Best,
			Final:         reply.LastStep,
			Released:      reply.Released,
			Follow:        reply.Follow,
			ContinueAfter: continueAfter(reply),
			TestThrough:   reply.TestThrough,
			StepTime:      time.Duration(reply.StepSeconds * float64(time.Second)),
		})

		saver.acknowledge(reply.ChunkEpoch)
		saver.setUrgent(reply.SaveNow)
		saver.setCommitted(reply.SavedStep)
		saver.storeChunks(reply.WantStep, reply.WantChunks)
	}

	n.checkRoster(reply.Foreign)
	if len(hb.UnreachableFrom) > 0 && n.canSwitchHubs() && !hb.Leaving {
		n.exitForRestart(errUnreachable)
	}
}

// noteReply updates n.report from the leader's reply. It returns the trainer and the saver, which are nil until
// the node is ready.
func (n *node) noteReply(reply wire.NodeReply) (*train.Trainer, *saver) {
	r := &n.report
	r.mu.Lock()
	defer r.mu.Unlock()

	backlog := len(r.records)
	for len(r.records) > 0 && r.records[0].Step <= reply.Recorded {
		r.records = r.records[1:]
	}
	hasShrunk := len(r.records) < backlog
	if hasShrunk && len(r.records) > maxRecords {
		// The leader is accepting records, so send more of the backlog at once.
		n.Changed()
	}

	if reply.KeptOut != r.keptOut && reply.KeptOut != "" {
		n.log.Warn("this node is kept out of the roster", "why", reply.KeptOut)
	}

	r.keptOut = reply.KeptOut
	r.interval = reply.Interval
	r.savedStep = max(r.savedStep, reply.SavedStep)
	r.lastReply = time.Now()
	r.othersTrain = reply.Roster != nil
	return r.trainer, r.saver
}

// othersTrain reports whether the job already has a roster. It is meaningful only before this node is ready.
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
	if n.report.jobInfo.DataHash == "" { // DataHash arrives last. From then on the info is in use, and must not change.
		n.report.jobInfo = info
	}
	n.report.mu.Unlock()

	select {
	case n.jobChanged <- struct{}{}:
	default: // A notification is already pending.
	}
}

// offerRoster passes a new roster to the connections to other nodes, and to the trainer. If there is no trainer yet,
// nothing is lost, because only ready nodes are put in a roster. It restarts this node if the rosters show that the
// other nodes cannot reach it through its coordinator.
func (n *node) offerRoster(r roster.Roster) {
	n.report.mu.Lock()
	t := n.report.trainer
	unreachable := false
	if n.canSwitchHubs() && !n.report.leaving {
		unreachable = n.report.reachability.update(r, n.ID)
	}
	n.report.mu.Unlock()

	n.Links.Expect(r)
	if t != nil {
		t.Offer(r)
	}
	if unreachable {
		n.exitForRestart(errUnreachable)
	}
}
