package ledger

import (
	"fmt"
	"reflect"
	"testing"
)

// One coordinator may have an entry in its log, and another only its effect in a snapshot.
func TestAnEarlierLogGivesTheStateOfItsSnapshot(t *testing.T) {
	const (
		strike   = `"id":"n-1","machine":"m","step":3,"code":"device_hung","error":"hung"`
		entry    = `{"version":%d,"time":"2026-11-25T12:00:00Z","job":"j","strike":{` + strike + `}}`
		snapshot = `{"version":%d,"jobs":null,"order":null,"strikes":{"m":[{` + strike + `}]},"revision":1%s}`
	)

	for _, tt := range []struct {
		version int
		fields  string
	}{
		{version: 4},
		{version: 5},
		{version: 6},
		{version: 7},
		{version: 7, fields: `,"struck":["n-1"]`},
		{version: 8, fields: `,"recorded_strikes":["n-1"]`},
	} {
		e, err := Decode(fmt.Appendf(nil, entry, tt.version))
		if err != nil {
			t.Fatal(err)
		}
		var replayed State
		if err := replayed.Apply(e); err != nil {
			t.Fatal(err)
		}

		restored, err := DecodeState(fmt.Appendf(nil, snapshot, tt.version, tt.fields))
		if err != nil {
			t.Fatal(err)
		}
		if !reflect.DeepEqual(replayed, restored) || restored.Version != Version {
			t.Errorf("version %d: the log gives %+v, and the snapshot %+v", tt.version, replayed, restored)
		}
	}
}

// A recovered ledger must know which jobs it has claimed, or it would take them back from a new owner.
func TestAClaimAsksForABackupSinceVersion9(t *testing.T) {
	for version, want := range map[int]uint64{8: 0, 9: 1} {
		var s State
		if err := s.Apply(Entry{Job: "j", Submit: &Submit{ID: "s"}}); err != nil {
			t.Fatal(err)
		}

		before := s.Revision
		if err := s.Apply(Entry{Version: version, Job: "j", Claim: &Claim{Incarnation: 1}}); err != nil {
			t.Fatal(err)
		}
		if got := s.Revision - before; got != want {
			t.Errorf("a claim of version %d raises the revision by %d, want %d", version, got, want)
		}
	}
}
