package node

import (
	"encoding/hex"
	"errors"
	"log/slog"
	"slices"
	"testing"

	"carillon/model/backend"
	"carillon/train"
)

func newDevices(n int) (*devices, []*device) {
	s := &devices{log: slog.New(slog.DiscardHandler)}
	for range n {
		s.all = append(s.all, &device{backend: &backend.Backend{}})
	}
	return s, s.working()
}

func TestADeviceWithOtherBitsIsLeftOut(t *testing.T) {
	broken := errors.New("broken")
	for name, tt := range map[string]struct {
		sums []byte // 0: an error
		want []int
	}{
		"all alike":        {[]byte{1, 1, 1}, []int{0, 1, 2}},
		"the first is odd": {[]byte{2, 1, 1}, []int{1, 2}},
		"most have failed": {[]byte{0, 0, 1}, []int{2}},
	} {
		s, all := newDevices(len(tt.sums))
		var sums [][32]byte
		var errs []error
		for _, sum := range tt.sums {
			sums, errs = append(sums, [32]byte{sum}), append(errs, map[byte]error{0: broken}[sum])
		}
		common, err := s.keepMatching(sums, errs, "")
		if err != nil || common != sums[tt.want[0]] ||
			!slices.EqualFunc(s.working(), tt.want, func(d *device, i int) bool { return d == all[i] }) {
			t.Errorf("%s: fingerprint %.1x, %v, %d devices; want the devices %v", name, common, err, len(s.working()), tt.want)
		}
	}
}

func TestOnlyTheJobsFingerprintBreaksATie(t *testing.T) {
	sums, errs := [][32]byte{{2}, {1}}, make([]error, 2)
	s, all := newDevices(2)
	if _, err := s.keepMatching(sums, errs, ""); err == nil {
		t.Error("one of two devices that disagree is trusted")
	}
	if _, err := s.keepMatching(sums, errs, hex.EncodeToString(sums[1][:])); err != nil || !slices.Equal(s.working(), all[1:]) {
		t.Errorf("%d devices remain, %v; want the second", len(s.working()), err)
	}
}

func TestOnlyTheLastDeviceEndsItsNode(t *testing.T) {
	s, all := newDevices(2)
	broken := errors.New("broken")
	for range 2 { // another lane of the same device fails, too
		if err := s.failed(all[0], broken); !errors.Is(err, train.ErrDeviceLost) || s.take() != all[1] {
			t.Errorf("error %v; want a lost device, and lanes for the other one", err)
		}
	}
	if err := s.failed(all[1], broken); err != broken {
		t.Errorf("the last device's error is %v", err)
	}
}
