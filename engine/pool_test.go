package engine

import (
	"encoding/hex"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"
)

// numbered is a device that has only its number.
type numbered struct {
	Device
	number int
}

func (d numbered) Number() int { return d.number }

func newDevices(n int) (*Pool, []*device) {
	var all []Device
	for i := range n {
		all = append(all, numbered{number: i})
	}

	p := NewPool(slog.New(slog.DiscardHandler), all...)
	return p, p.working()
}

func TestADeviceWithOtherBitsIsLeftOut(t *testing.T) {
	broken := errors.New("broken")
	for name, tt := range map[string]struct {
		sums []byte // each device's fingerprint; 0 stands for an error
		want []int
	}{
		"all alike":        {[]byte{1, 1, 1}, []int{0, 1, 2}},
		"the first is odd": {[]byte{2, 1, 1}, []int{1, 2}},
		"most have failed": {[]byte{0, 0, 1}, []int{2}},
	} {
		s, all := newDevices(len(tt.sums))
		sums := make([][32]byte, len(all))
		errs := make([]error, len(all))
		for i, sum := range tt.sums {
			sums[i][0] = sum
			if sum == 0 {
				errs[i] = broken
			}
		}

		common, err := s.KeepMatching(sums, errs, "")
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if common != sums[tt.want[0]] || !slices.Equal(s.Working(), tt.want) {
			t.Errorf("%s: fingerprint %.1x and the devices %v; want the devices %v", name, common, s.Working(), tt.want)
		}
	}
}

func TestOnlyTheJobsFingerprintBreaksATie(t *testing.T) {
	sums := [][32]byte{{2}, {1}}
	errs := make([]error, 2)
	s, all := newDevices(2)

	if _, err := s.KeepMatching(sums, errs, ""); err == nil || !strings.Contains(err.Error(), "none has a majority") {
		t.Errorf("two devices that disagree give %v, want an error about the tie", err)
	}
	if _, err := s.KeepMatching(sums, errs, hex.EncodeToString(sums[1][:])); err != nil || !slices.Equal(s.working(), all[1:]) {
		t.Errorf("%d devices remain, %v; want the second", len(s.working()), err)
	}
}

func TestOnlyTheLastDeviceEndsItsNode(t *testing.T) {
	s, all := newDevices(2)
	broken := errors.New("broken")

	for range 2 { // A second lane on the same device fails, too.
		if err := s.remove(all[0], broken); !IsTransient(err) || !slices.Equal(s.working(), all[1:]) {
			t.Errorf("error %v; want a lost device, and lanes for the other one", err)
		}
	}
	if err := s.remove(all[1], broken); !errors.Is(err, broken) || IsTransient(err) {
		t.Errorf("the last device's error is %v", err)
	}
}
