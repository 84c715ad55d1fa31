package api

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"carillon/cluster/ledger"
	"carillon/cluster/wire"
)

// A new field needs a decision: a bound, or that clients may not set it.
func TestEveryFieldHasABound(t *testing.T) {
	setByLeader := []string{"JobInfo.Submission", "JobInfo.Generation", "JobInfo.Fingerprint", "JobInfo.LeftOut"}
	unused := maps.Clone(bounds)

	var walk func(of reflect.Type, key string)
	walk = func(of reflect.Type, key string) {
		delete(unused, key)
		_, hasRow := bounds[key]

		switch of.Kind() {
		case reflect.Bool:
		case reflect.Pointer, reflect.Slice:
			walk(of.Elem(), key)
		case reflect.Struct:
			for field := range of.Fields() {
				walk(field.Type, of.Name()+"."+field.Name)
			}
		default:
			if hasRow == slices.Contains(setByLeader, key) {
				t.Errorf("%s needs either a bound, or a place in this test's list", key)
			}
		}
	}

	requests := []any{wire.JobInfo{}, StopRequest{}, UpdateRequest{}, MetricsRequest{},
		MachinesRequest{}, ImportRequest{}, ledger.LimitsUpdate{}}
	for _, r := range requests {
		walk(reflect.TypeOf(r), "")
	}
	if len(unused) > 0 {
		t.Errorf("no request has these fields: %v", unused)
	}
}

func TestDecodeNamesWhatIsWrong(t *testing.T) {
	long := strings.Repeat("a", 201)
	for payload, want := range map[string]string{
		`{"scheduling": {"priority": 1000}}`:     "<nil>",
		`{"scheduling": {"priority": 1001}}`:     "priority is 1001; expected -1000 to 1000",
		`{"scheduling": {"time_limit": -1}}`:     "time_limit is -1ns",
		`{"steps": 18446744073709551615}`:        "steps is 18446744073709551615",
		`{"id": "` + long + `"}`:                 "id has the length 201",
		`{"drills": [{"kind": "` + long + `"}]}`: "kind has the length 201",
		`{"left_out": [0]}`:                      "expected at most 0",
		`{"colour": 1}`:                          "unknown field",
	} {
		if _, err := Decode[wire.JobInfo]([]byte(payload)); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%.50s: %v, want %q", payload, err, want)
		}
	}

	if _, err := Decode[UpdateRequest]([]byte(`{"priority": 1001}`)); !strings.Contains(fmt.Sprint(err), "priority is 1001") {
		t.Errorf("a value behind a pointer has no bound: %v", err)
	}
}
