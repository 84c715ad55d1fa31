package leader

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"carillon/checkpoint"
	"carillon/cluster/api"
	"carillon/cluster/wire"
	"carillon/internal/testtool"
	"carillon/job"
)

// The messages of this file are text, because other versions send and read these names. Do not adapt them to a change
// of wire.NodeHeartbeat or wire.NodeReply: every leader must be able to save from them.

// sendAsOtherVersion sends a heartbeat with the given fields, and checks that the reply has want and lacks unwanted.
func sendAsOtherVersion(t *testing.T, l *Leader, fields, want, unwanted string) {
	t.Helper()
	var hb wire.NodeHeartbeat
	if err := json.Unmarshal(fmt.Appendf(nil, `{"version": %d, %s}`, wire.Version-1, fields), &hb); err != nil {
		t.Fatal(err)
	}
	l.Heartbeat(hb)
	synctest.Wait() // the leader decides
	if reply, _ := json.Marshal(l.Heartbeat(hb)); !strings.Contains(string(reply), want) || strings.Contains(string(reply), unwanted) {
		t.Fatalf("the reply to %s is %s; want %s, without %s", fields, reply, want, unwanted)
	}
}

const oldMachine = `"id": "n1-machine", "program": "v0.1.0", "state": "working"`

// The job trains when a leader of another version takes over.
func TestNodeOfAnotherVersionSavesBeforeItExits(t *testing.T) {
	testtool.Bubble(t, func(t *testing.T) {
		l, a := runLeader(t)
		member, digest := startJob(t, l), strings.Repeat("d", 64)
		node := fmt.Sprintf(`"job": "j", "id": %q, "ready": true, "step": 7, "digest": %q, "roster": {"incarnation": 1, "count": 1}`,
			member.ID, digest)
		sendAsOtherVersion(t, l, node, `"stop":true`, `"refused"`)
		sendAsOtherVersion(t, l, oldMachine, `"job":{"id":"j"`, `"refused"`) // without its job, it would kill the node
		node += `, "stopped": true`
		sendAsOtherVersion(t, l, node, `"saved_step":0`, `"over"`)

		state := make([]byte, checkpoint.StateSize(10))
		sum, err := checkpoint.PutChunk(t.Context(), l.cfg.Store, "j", 0, 7, state)
		if err != nil {
			t.Fatal(err)
		}
		chunk := fmt.Sprintf(`"generation": 0, "step": 7, "digest": %q, "size": %d`, digest, len(state))
		node += fmt.Sprintf(`, "chunks": [{"index": -1, %s}, {"index": 0, "sha256": %q, %[1]s}]`, chunk, sum)
		sendAsOtherVersion(t, l, node, `"over":true`, `"refused"`)
		if head, _, err := checkpoint.ReadHead(t.Context(), l.cfg.Store, "j"); err != nil || head.Step != 7 {
			t.Errorf("HEAD is %+v, %v; want step 7", head, err)
		}
		if j := a.State().Jobs["j"]; j.State(true) != job.Waiting {
			t.Errorf("the job is %s; want that it waits for upgraded machines", j.State(true))
		}
		sendAsOtherVersion(t, l, oldMachine, `"refused":"it runs carillon v0.1.0`, `"job"`)
	})
}

func TestMachineOfAnotherVersionIsListedAndDrained(t *testing.T) {
	testtool.Bubble(t, func(t *testing.T) {
		l, _ := runLeader(t)
		if err := l.Submit(User{}, submission(t, "j", "")); err != nil {
			t.Fatal(err)
		}
		sendAsOtherVersion(t, l, `"job": "j", "id": "n1-spare", "ready": true, "fingerprint": "aa"`, `"over":true`, `"job"`)
		sendAsOtherVersion(t, l, oldMachine, `"refused"`, `"job"`)
		all, err := l.Machines(api.MachinesRequest{})
		if err != nil || len(all) != 1 || all[0].State != api.StateRefused || all[0].Program != "v0.1.0" ||
			!strings.Contains(all[0].Error, "install the leader's version") {
			t.Errorf("%+v, %v", all, err)
		}
		if err := l.Drain(User{}, "n1"); err != nil {
			t.Fatal(err)
		}
		sendAsOtherVersion(t, l, oldMachine, `"drain":true`, `"job"`)
	})
}

func TestStatusNamesTheMachineWhoseCertificateExpiresFirst(t *testing.T) {
	testtool.Bubble(t, func(t *testing.T) {
		l, _ := runLeader(t)
		l.Heartbeat(wire.NodeHeartbeat{ID: "renews-1"})
		for name, days := range map[string]int{"m1": 20, "m2": 10, "m3": 40} {
			l.Heartbeat(wire.NodeHeartbeat{ID: job.NewNodeID(name), Expires: time.Now().AddDate(0, 0, days)})
		}
		s, err := l.Status("")
		if err != nil || len(s.Errors) != 1 || !strings.Contains(s.Errors[0], "node m2 expires") ||
			!strings.Contains(s.Errors[0], "1 more") {
			t.Errorf("%q, %v", s.Errors, err)
		}
	})
}
