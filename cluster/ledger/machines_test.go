package ledger

import (
	"fmt"
	"testing"
	"time"

	"carillon/internal/errcode"
	"carillon/job"
)

func TestOnlyAnAdministratorEndsAQuarantine(t *testing.T) {
	s := State{Clock: noon}
	mustApply(t, &s, "", Entry{Strike: &Strike{ID: "wrong", Machine: "m", Code: errcode.WrongResults}})
	if s.Revision == 0 {
		t.Error("a quarantine is not backed up")
	}
	for i := range 2 * maxStrikes {
		mustApply(t, &s, "", Entry{Strike: &Strike{ID: job.NodeID(fmt.Sprint(i)), Machine: "m", Code: errcode.DeviceHung}})
	}

	for _, tt := range []struct {
		entry Entry
		want  int
	}{
		{Entry{Note: &struct{}{}, Clock: noon.Add(23 * time.Hour)}, maxStrikes},
		{Entry{Note: &struct{}{}, Clock: noon.Add(25 * time.Hour)}, 1},
		{Entry{Clear: &Clear{Machine: "other"}}, 1},
		{Entry{Clear: &Clear{Machine: "m"}}, 0},
	} {
		mustApply(t, &s, "", tt.entry)
		if strikes := s.Strikes["m"]; len(strikes) != tt.want || HasStrike(strikes, "wrong") != (tt.want > 0) {
			t.Errorf("%d strikes, want %d with the quarantine among them", len(strikes), tt.want)
		}
	}
}

func TestTheLatestStrikesStayRecordedAfterAClear(t *testing.T) {
	s := State{Clock: noon}
	for i := range maxRecordedStrikes + 1 {
		mustApply(t, &s, "", Entry{Strike: &Strike{ID: job.NodeID(fmt.Sprint(i)), Machine: "m", Code: errcode.DeviceHung}})
	}
	mustApply(t, &s, "", Entry{Clear: &Clear{Machine: "m"}})

	if ids := s.RecordedStrikes; len(ids) != maxRecordedStrikes || ids[0] != "1" {
		t.Errorf("%d strikes are recorded, want the latest %d", len(ids), maxRecordedStrikes)
	}
}
