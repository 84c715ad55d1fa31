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
	machines := l.liveMachines(now).where(func(m *machineState) bool { return pki.ExpiresSoon(m.heartbeat.Expires, now) })
	if len(machines) == 0 {
		return nil
	}
	first := slices.MinFunc(machines, func(a, b *machineState) int { return a.heartbeat.Expires.Compare(b.heartbeat.Expires) })
	text := pki.ExpiryWarning(pki.Name{Role: pki.Node, Name: first.name}, first.heartbeat.Expires, now)
	if len(machines) > 1 {
		text += fmt.Sprintf(" (and %d more within a month; carillon cluster nodes list has the dates)", len(machines)-1)
	}
	return []string{text}
}
