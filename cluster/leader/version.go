package leader

import (
	"cmp"
	"fmt"

	"carillon/cluster/ledger"
	"carillon/cluster/wire"
	"carillon/internal/version"
)

// This file has the rules for machines and nodes of another wire.Version
// (docs/internals/protocol.md#every-version-can-save).

// leavingIfOtherVersion makes a node of another version one that wants to leave. All members of a roster have the same
// version, so they all leave, and the job is saved and suspended.
func leavingIfOtherVersion(hb wire.NodeHeartbeat) wire.NodeHeartbeat {
	hb.Leaving = hb.Leaving || hb.Job != "" && hb.IsOtherVersion()
	return hb
}

// limitReply takes from the reply to another version all that would start work. A machine still gets the job while it has a
// member, because it would otherwise kill the node before that has saved. j may be nil.
func limitReply(j *ledger.Job, hb wire.NodeHeartbeat, reply *wire.NodeReply) {
	switch {
	case !hb.IsOtherVersion():
	case hb.Job != "":
		reply.Job, reply.Roster = nil, nil
	case reply.Job == nil || !hasMemberOn(j, hb.Name):
		reply.Job, reply.Refused = nil, otherVersion(hb)
	}
}

// otherVersion says why a machine of another version cannot train.
func otherVersion(hb wire.NodeHeartbeat) string {
	return fmt.Sprintf("it runs carillon %s with message version %d, and the leader %s with %d; install the leader's version",
		cmp.Or(programOf(hb), "(unknown)"), hb.Version, version.Program(), wire.Version)
}

// programOf returns the version of a machine's program; "" if it has not reported one.
func programOf(hb wire.NodeHeartbeat) string { return wire.Shorten(hb.Program, maxNameSize) }
