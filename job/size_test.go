package job

import (
	"fmt"
	"strings"
	"testing"
)

func TestASpecHasRoomForManyClasses(t *testing.T) {
	withClasses := func(n int, format string) (s Spec) {
		for i := range n {
			s.Labels = append(s.Labels, fmt.Sprintf(format, i))
		}
		return s
	}

	for _, s := range []Spec{withClasses(90_000, "%d"), withClasses(30_000, "a usual name, %d")} {
		if err := s.CheckSize(); err != nil {
			t.Error(err)
		}
	}

	// The nodes get each of these signs as six bytes.
	err := withClasses(24_000, "Home & Garden > Saws > %d").CheckSize()
	if err == nil || !strings.Contains(err.Error(), "the limit is 768 KiB: give its 24000 classes shorter names") {
		t.Errorf("got %v", err)
	}
}
