package ledger

import (
	"encoding/json"
	"errors"
	"reflect"
	"testing"

	"carillon/allreduce"
	"carillon/checkpoint"
)

const oldBest = `"verdict":{"step":8,"best":{"step":4,"tail":[1,2,3]},"since":1,"name":"0-0000000004"}`

var (
	wantEval = checkpoint.Eval{Step: 4, Counters: allreduce.Counters{1, 2, 3}}
	wantBest = checkpoint.BestSoFar{Step: 8, Best: wantEval, Since: 1, Name: "0-0000000004"}
)

func TestEntriesWithOldKeysAreRead(t *testing.T) {
	for old, want := range map[string]Entry{
		`"probe":{"probe":"ab","node":"n1","host":"h"}`:                          {Fingerprint: &Fingerprint{Hash: "ab", Node: "n1", Host: "h"}},
		`"judge":{"step":4,"tail":[1,2,3]}`:                                      {Eval: &wantEval},
		`"vacate":{}`:                                                            {Suspend: &Suspend{}},
		`"claim":{"step":8,` + oldBest + `}`:                                     {Claim: &Claim{Step: 8, BestSoFar: &wantBest}},
		`"complete":{"step":4,"eval":{"step":4,"tail":[1,2,3]},` + oldBest + `}`: {Checkpoint: &Checkpoint{Step: 4, Eval: &wantEval, BestSoFar: &wantBest}},
	} {
		want.Version, want.Job = 2, "j"
		current, _ := json.Marshal(want)
		for _, text := range []string{`{"version":2,"job":"j",` + old + `}`, string(current)} {
			if got, err := Decode([]byte(text)); err != nil || !reflect.DeepEqual(got, want) {
				t.Errorf("%s is read as %+v (%v), want %s", text, got, err, current)
			}
		}
	}
}

// A job's name and its spec may contain the same words as the old keys.
func TestSnapshotWithOldKeysIsRead(t *testing.T) {
	got, err := decodeState([]byte(`{"version":2,"jobs":{"new":{"complete":null},"probe":{"info":{"spec":{"tail":1}},
		"probe":{"probe":"ab","node":"n1","host":"h"},"complete":{"step":8,` + oldBest + `},` + oldBest + `}}}`))
	want := &Job{
		Info:           Submit{Spec: json.RawMessage(`{"tail":1}`)},
		Fingerprint:    Fingerprint{Hash: "ab", Node: "n1", Host: "h"},
		LastCheckpoint: &Checkpoint{Step: 8, BestSoFar: &wantBest},
		BestSoFar:      wantBest,
	}
	if err != nil || !reflect.DeepEqual(got.Jobs["probe"], want) || !reflect.DeepEqual(got.Jobs["new"], &Job{}) {
		t.Errorf("jobs %+v and %+v (%v), want %+v and an empty one", got.Jobs["probe"], got.Jobs["new"], err, want)
	}
}

func TestTypesWithOldKeysRefuseUnknownOnes(t *testing.T) {
	for _, kind := range []string{"claim", "checkpoint", "complete", "fingerprint", "probe"} {
		if _, err := Decode([]byte(`{"version":2,"` + kind + `":{"after":7}}`)); !errors.Is(err, ErrNewer) {
			t.Errorf("%s with an unknown field: %v, want ErrNewer", kind, err)
		}
	}
}
