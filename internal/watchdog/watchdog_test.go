package watchdog

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// taking returns a call that takes some time.
func taking(d time.Duration) func(func()) error {
	return func(func()) error {
		time.Sleep(d)
		return nil
	}
}

func TestLimitFollowsTheJobsTimes(t *testing.T) {
	for _, tt := range []struct {
		name      string
		usual     time.Duration // duration of a call with 100 tokens; 0 if there was no step yet
		length    int
		compiling time.Duration
		want      time.Duration
	}{
		{"before the first step", 0, 100, 0, time.Hour},
		{"fast calls", time.Millisecond, 100, 0, time.Minute},
		{"slow calls", 9500 * time.Millisecond, 100, 0, 200 * time.Second},
		{"a shorter batch", 9500 * time.Millisecond, 10, 0, 200 * time.Second},
		{"the first batch that is three times as long", 9500 * time.Millisecond, 300, 0, 30 * time.Minute},
		{"a long compilation", time.Millisecond, 100, 20 * time.Minute, 21 * time.Minute},
		{"a compilation that never ends", time.Millisecond, 100, 100 * time.Hour, time.Hour},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var w Watchdog
				if tt.usual > 0 {
					_ = w.Run(100, taking(tt.usual))
					_ = w.Run(100, taking(0)) // The slowest call counts, not the last.
					w.Calibrate()
				}

				began := time.Now()
				never := make(chan error)
				defer close(never)
				w.Compiling = func() bool { return time.Since(began) <= tt.compiling }

				err := w.Run(tt.length, func(func()) error { return <-never })
				if got := time.Since(began); !errors.Is(err, ErrHung) || got != tt.want {
					t.Errorf("%v after %v, want a hang after %v", err, got, tt.want)
				}
				if err := w.Run(0, taking(0)); !errors.Is(err, ErrHung) {
					t.Errorf("a later call gives %v", err)
				}
			})
		})
	}
}

// A process that is paused misses its ticks. Here the caller is held up instead.
func TestPauseIsNoHang(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w Watchdog
		w.Calibrate()
		paused := false
		w.Waiting = func() {
			if !paused {
				time.Sleep(8 * time.Hour)
			}
			paused = true
		}

		if err := w.Run(0, taking(8*time.Hour+10*time.Second)); err != nil {
			t.Error(err)
		}
	})
}
