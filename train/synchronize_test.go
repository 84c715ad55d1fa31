package train

import (
	"encoding/json"
	"strings"
	"testing"

	"carillon/job"
)

func mustJSON(t *testing.T, v any) []byte {
	t.Helper()
	b, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// All handshakes are on roster 1.2 with digest "dN" at step N, unless a row changes them.
func TestNextSyncAction(t *testing.T) {
	now := job.RosterNumber{Incarnation: 1, Count: 2}
	at := func(node string, step uint64, change ...func(*handshake)) handshake {
		h := handshake{
			Protocol: Protocol, Node: job.NodeID(node), Roster: now, Identity: "job", Step: step, Digest: "d" + string(rune('0'+step)),
		}
		for _, c := range change {
			c(&h)
		}
		return h
	}
	saved := func(n uint64) func(*handshake) { return func(h *handshake) { h.Saved = n } }
	empty := func(h *handshake) { h.Digest = "" }
	old := func(h *handshake) { h.Roster.Count-- }

	for _, tt := range []struct {
		name string
		mine handshake
		b, c handshake // handshakes of ranks 1 and 2
		do   syncAction
		err  string
	}{
		{name: "all have the same state", mine: at("a", 3), b: at("b", 3), c: at("c", 3), do: syncProceed},
		{name: "nobody has sent a handshake", mine: at("a", 3), do: syncWait},
		{name: "one handshake is missing", mine: at("a", 3), b: at("b", 3), do: syncWait},
		{name: "one handshake is on an older roster", mine: at("a", 3), b: at("b", 3), c: at("c", 3, old), do: syncWait},
		{
			name: "a handshake on an older roster does not count, even from a higher step", mine: at("a", 3), b: at("b", 4, old),
			c: at("c", 3), do: syncWait,
		},
		{name: "a member is behind", mine: at("a", 3), b: at("b", 2), c: at("c", 3), do: syncPrepare},
		{name: "one step behind", mine: at("a", 3), b: at("b", 4), c: at("c", 3), do: syncCatchUp},
		{name: "behind both: take the highest step", mine: at("a", 3), b: at("b", 4), c: at("c", 5), do: syncCatchUp},
		{name: "no need to wait for a third to catch up", mine: at("a", 3), b: at("b", 4), do: syncCatchUp},
		{name: "all behind the checkpoint", mine: at("a", 3), b: at("b", 3), c: at("c", 3, saved(6)), do: syncRestore},
		{name: "a peer is at the checkpoint's step", mine: at("a", 3), b: at("b", 6), c: at("c", 3, saved(6)), do: syncCatchUp},
		{name: "ahead of the others, behind the checkpoint", mine: at("a", 4, saved(6)), b: at("b", 3), c: at("c", 3), do: syncRestore},
		{name: "the checkpoint counts only when all have sent a handshake", mine: at("a", 3, saved(6)), b: at("b", 3), do: syncWait},
		{name: "an old checkpoint does not matter", mine: at("a", 3, saved(2)), b: at("b", 3), c: at("c", 3), do: syncProceed},
		{name: "an empty state is fetched", mine: at("a", 0, empty), b: at("b", 3), c: at("c", 0, empty), do: syncCatchUp},
		{name: "or made from the store, if nobody is ahead", mine: at("a", 0, empty), b: at("b", 0), c: at("c", 0, empty), do: syncRestore},
		{name: "nobody trains with an empty state", mine: at("a", 0), b: at("b", 0), c: at("c", 0, empty), do: syncPrepare},
		{
			name: "another digest", mine: at("a", 3), b: at("b", 3, func(h *handshake) { h.Digest = "x" }), c: at("c", 3),
			err: "computes wrong results or has bad memory",
		},
		{
			name: "another job", mine: at("a", 3), b: at("b", 3, func(h *handshake) { h.Identity = "x" }), c: at("c", 3),
			err: "different recipes",
		},
		{name: "another version", mine: at("a", 3), b: at("b", 3), c: at("c", 3, func(h *handshake) { h.Protocol = 9 }), err: "protocol 9"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			got, err := nextSyncAction(tt.mine, 0, []handshake{{}, tt.b, tt.c})
			if tt.err != "" {
				if err == nil || !strings.Contains(err.Error(), tt.err) {
					t.Errorf("got error %v, want one with %q", err, tt.err)
				}
				return
			}
			if err != nil || got != tt.do {
				t.Errorf("got action %d, %v; want %d", got, err, tt.do)
			}
		})
	}
}
