package wire

import "testing"

// A node reports from a roster before it has connected, so the leader may already plan the next one.
func TestAPlanKeepsTheEarlyFramesOfItsBase(t *testing.T) {
	links, peers := openNodes(t, 2)
	l := links[1]

	l.Expect(rosterOf(number(2), peers))
	for _, count := range []uint32{3, 4} {
		plan := rosterOf(number(count), peers)
		plan.Base = number(2)
		l.Expect(plan)
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	for i, want := range []int{1, 0, 1} {
		n := number(uint32(2 + i))
		l.keepEarly(frame{roster: n, from: peers[0].ID})
		if got := len(l.takeEarly(n)); got != want {
			t.Errorf("roster %v has %d early frames, want %d", n, got, want)
		}
	}
}
