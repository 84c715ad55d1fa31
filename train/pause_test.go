package train

import (
	"testing"
	"time"

	"carillon/internal/testtool"
	"carillon/train/roster"
)

func TestWhenAJoinerAsksForAPause(t *testing.T) {
	for _, tt := range []struct {
		name    string
		soFar   transfer
		missing int64
		want    time.Duration
	}{
		{name: "too early to tell", soFar: transfer{elapsed: 10 * time.Second, received: 10, state: 1}, missing: 90},
		{name: "soon enough", soFar: transfer{elapsed: time.Minute, received: 60, state: 25}, missing: 60},
		{name: "a pause would gain little", soFar: transfer{elapsed: time.Minute, received: 60, state: 50}, missing: 500},
		{name: "sums fill the link", soFar: transfer{elapsed: time.Minute, received: 60, state: 5}, missing: 80, want: 80 * time.Second},
	} {
		if got := tt.soFar.neededPause(tt.missing); got != tt.want {
			t.Errorf("%s: %v, want %v", tt.name, got, tt.want)
		}
	}
}

// A pause ends without a leader, whether the joiner is silent or fetches forever.
func TestPauseEndsByItself(t *testing.T) {
	const limit = 15 * time.Minute // This is longer than memberTimeout.

	for fetches, want := range map[bool]time.Duration{false: idlePause, true: limit} {
		testtool.Bubble(t, func(t *testing.T) {
			s := newSystem(t)
			m := s.startAll(2)
			r := s.roster(roster.Forced, m...)
			r.PauseLimit = limit

			began := time.Now()
			s.offer(r)
			s.every(time.Second, "step 1", func() bool {
				if fetches {
					_, _ = m[0].trainer.server.answerSum("late", mustJSON(t, sumRequest{Step: 1}))
				}
				return m[1].at(1)() || time.Since(began) > 2*limit
			})

			if took := time.Since(began); took < want || took > want+3*time.Second {
				t.Errorf("the joiner fetches: %v; the pause took %v, want %v", fetches, took, want)
			}
		})
	}
}

func TestJoinerFetchesFromARank0ThatIsLate(t *testing.T) {
	_, from := sources(rosterOf(1, 0, "n1", "n2"), []handshake{{Step: 4, Digest: "d4"}, {Step: 5, Digest: "d5"}})
	if len(from) != 2 {
		t.Errorf("it fetches from %v, want both members", from)
	}
}
