package train

import (
	"encoding/binary"
	"fmt"

	"carillon/allreduce"
	"carillon/job"
)

// directive is the message that rank 0 sends to all members in each step, just before the all-reduce. It makes
// all members save or switch rosters after the same step.
type directive struct {
	Algorithm allreduce.Algorithm // algorithm of this step's all-reduce
	Save      bool                // save a checkpoint of the state after this step
	Switch    job.RosterNumber    // planned roster to switch to after this step, or zero
}

// An encoded directive consists of the version, the algorithm and the flags (1 byte each), followed by
// Switch.Incarnation and Switch.Count (4 bytes each, little-endian).
const (
	directiveVersion = 1
	directiveSize    = 1 + 1 + 1 + 4 + 4

	directiveSave = 1 << 0
)

func (d directive) encode() []byte {
	var flags byte
	if d.Save {
		flags |= directiveSave
	}

	b := []byte{directiveVersion, byte(d.Algorithm), flags}
	b = binary.LittleEndian.AppendUint32(b, d.Switch.Incarnation)
	return binary.LittleEndian.AppendUint32(b, d.Switch.Count)
}

func parseDirective(b []byte) (directive, error) {
	if len(b) != directiveSize || b[0] != directiveVersion || b[2]&^directiveSave != 0 {
		return directive{}, fmt.Errorf("rank 0's directive % x: expected %d bytes of version %d; run one version of carillon on all nodes",
			b, directiveSize, directiveVersion)
	}

	return directive{
		Algorithm: allreduce.Algorithm(b[1]),
		Save:      b[2]&directiveSave != 0,
		Switch: job.RosterNumber{
			Incarnation: binary.LittleEndian.Uint32(b[3:]),
			Count:       binary.LittleEndian.Uint32(b[7:]),
		},
	}, nil
}

// proposeDirective returns the directive that this node proposes for the next step. Only that of rank 0 takes effect.
func (t *Trainer) proposeDirective() directive {
	d := directive{Algorithm: t.algorithm, Save: t.saving.shouldAnnounce()}
	if planned, ready := t.membership.plan(); ready {
		d.Switch = planned
	}
	return d
}

// applyDirective is called after a step. It schedules a checkpoint if the directive asks for one, and stores the
// step's metrics, rec, to be reported later.
func (t *Trainer) applyDirective(d directive, rec Record) {
	if d.Save {
		t.saving.announce(rec.Step)
	}
	t.replica.setRecord(&rec)
}
