package leader

import (
	"testing"

	"carillon/cluster/wire"
)

// A member that waits in an all-reduce runs no test, so waiting for the commit would stall the job.
func TestAMemberThatHasGoneOnWithoutItsTestIsNoticed(t *testing.T) {
	for _, tt := range []struct {
		name           string
		step, untested uint64
		want           bool
	}{
		{name: "it is about to test", step: 13, untested: 13},
		{name: "it has tested", step: 14, untested: 14},
		{name: "it has nothing to test", step: 14},
		{name: "it has gone on", step: 14, untested: 13, want: true},
	} {
		v := newView(both(func(hb *wire.NodeHeartbeat) {
			hb.Step = tt.step
			hb.Untested = tt.untested
		}))

		if got := v.hasPassedOver(13); got != tt.want {
			t.Errorf("%s: got %v, want %v", tt.name, got, tt.want)
		}
	}
}
