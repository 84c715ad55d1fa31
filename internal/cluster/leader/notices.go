package leader

import "time"

// The last machines of a fleet cannot store a large state within their termination notice. So all members begin
// to save when a second machine gets its notice (cluster/PROTOCOL.md#a-second-notice-saves).

// noticeWindow is the longest notice that a cloud gives. Two notices within this time may begin the loss of all machines.
const noticeWindow = 2 * time.Minute

// noteNotice records that a member with a large state was asked to leave after a step.
func (m *leaderMemory) noteNotice(now time.Time, step uint64) {
	isSecond := now.Sub(m.lastNotice) < noticeWindow
	m.lastNotice = now
	m.saveNow = 0
	if !isSecond {
		return
	}

	m.saveNow = step
	if m.emergencyFrom <= m.savedStep || step < m.emergencyFrom {
		m.emergencyFrom = step
	}
}

// urgentStep returns the step that all members must save at once (NodeReply.SaveNow), or 0. The order may reach
// some members only after their next update. All members must then save that later step.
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
