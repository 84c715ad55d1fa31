package leader

import "time"

// A cloud may preempt all machines of a job, one after another. The last few would not have time to upload a large
// state alone. So all members save a checkpoint as soon as a second machine gets its preemption notice
// (cluster/PROTOCOL.md#a-second-notice-saves).

// noticeWindow is the longest warning that a cloud gives before a preemption. Two notices within this time trigger the
// checkpoint.
const noticeWindow = 2 * time.Minute

// noteNotice records that a member with a large state got a preemption notice, when it had finished the given step. If
// it is the second notice within noticeWindow, all members will be asked to save that step.
func (m *leaderMemory) noteNotice(now time.Time, step uint64) {
	isSecond := now.Sub(m.lastNotice) < noticeWindow
	m.lastNotice = now
	if !isSecond {
		m.saveNow = 0
		return
	}

	m.saveNow = step
	isEmergencyPending := m.emergencyFrom > m.savedStep
	if !isEmergencyPending || step < m.emergencyFrom {
		m.emergencyFrom = step
	}
}

// urgentStep returns the step that all members must save at once (NodeReply.SaveNow), or 0. A member may get that
// instruction only after it has finished the next step, and then saves that one. All chunks must be of the same step,
// so the result rises to the newest step that any member has begun to save.
func (m leaderMemory) urgentStep(now time.Time, pending pendingCheckpoints) uint64 {
	if m.saveNow <= m.savedStep || now.Sub(m.lastNotice) >= noticeWindow {
		return 0
	}

	step := m.saveNow
	for key := range pending {
		step = max(step, key.step)
	}
	return step
}
