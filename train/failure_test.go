package train

import (
	"slices"
	"testing"

	"carillon/internal/testtool"
	"carillon/job"
	"carillon/train/roster"
)

// A node reports all members that an error suspects, not only the first.
func TestAllSuspectsAreReported(t *testing.T) {
	testtool.Bubble(t, func(t *testing.T) {
		s := newSystem(t)
		m := s.startAll(4)
		m[1].kill()
		m[3].kill()

		s.offer(s.roster(roster.Forced, m...))
		s.until("n1 cannot form the roster", func() bool { return m[0].trainer.Status().Failed })
		if got, want := m[0].trainer.Status().Suspects, []job.NodeID{m[1].id, m[3].id}; !slices.Equal(got, want) {
			t.Errorf("n1 suspects %v, want %v", got, want)
		}

		m[0].stop()
		m[2].stop()
		s.join()
	})
}
