package leader

import (
	"fmt"
	"slices"
	"time"

	"carillon/cluster/pki"
)

// expiringMachines warns of the machine whose certificate expires first, if that is soon, and counts the others. One line
// stands for all, because certificates that were issued together expire together. l.mu is held.
func (l *Leader) expiringMachines(now time.Time) []string {
	_, machines := l.nodes.of(nil)
	machines = slices.DeleteFunc(machines, func(m *nodeState) bool {
		return !m.alive(now, l.cfg.HeartbeatTimeout) || !pki.ExpiresSoon(m.heartbeat.Expires, now)
	})
	if len(machines) == 0 {
		return nil
	}
	first := slices.MinFunc(machines, func(a, b *nodeState) int { return a.heartbeat.Expires.Compare(b.heartbeat.Expires) }).heartbeat
	text := pki.ExpiryWarning(pki.Name{Role: pki.Node, Name: first.Name}, first.Expires, now)
	if len(machines) > 1 {
		text += fmt.Sprintf(" (and %d more within a month; carillon nodes has the dates)", len(machines)-1)
	}
	return []string{text}
}
