package coordinator

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"carillon/cluster/api"
	"carillon/cluster/client"
	"carillon/cluster/ledger"
	"carillon/cluster/pki"
	"carillon/cluster/pki/pkitest"
	"carillon/cluster/wire"
	"carillon/internal/testtool"
	"carillon/job"
)

func TestWhoMayChangeWhat(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, pkitest.New(t), "c1")
	submission := func(id job.ID) wire.JobInfo { return wire.JobInfo{ID: id, Spec: testSpec(t, nil), Identity: "ee"} }
	hold := func(id job.ID) api.UpdateRequest {
		return api.UpdateRequest{Job: id, Held: new(true)}
	}
	const notBobs, noAdmin = "belongs to alice", "role admin"

	for _, tt := range []struct {
		certificate, user, verb string
		request                 any
		refusal                 string
	}{
		{"user/bob", "bob", api.VerbSubmit, submission("j@alice"), notBobs},
		{"user/alice", "alice", api.VerbSubmit, submission("j@alice"), ""},
		{"user/bob", "bob", api.VerbSubmit, submission("j@bob"), ""},
		{"server/web", "alice", api.VerbSubmit, submission("ftjob"), ""},
		{"user/bob", "bob", api.VerbSubmit, submission("ftjob"), notBobs},
		{"user/bob", "bob", api.VerbUpdate, hold("j@alice"), notBobs},
		{"user/alice", "alice", api.VerbUpdate, hold("ftjob"), ""},
		{"user/bob", "bob", api.VerbStop, api.StopRequest{Job: "j@alice"}, notBobs},
		{"user/bob", "bob", api.VerbStop, api.StopRequest{}, notBobs},
		{"admin/ops", "ops", api.VerbStop, api.StopRequest{Job: "j@alice", Discard: true}, ""},
		{"user/bob", "bob", api.VerbRetry, "j@alice", notBobs},
		{"user/bob", "bob", api.VerbForget, "j@alice", notBobs},
		{"user/alice", "alice", api.VerbForget, "j@alice", ""},
		{"user/bob", "bob", api.VerbRestore, "j@alice", notBobs},
		{"user/alice", "alice", api.VerbRestore, "j@alice", ""},
		{"user/bob", "bob", api.VerbClear, "m1", noAdmin},
		{"user/bob", "bob", api.VerbLimit, ledger.LimitsUpdate{Priority: new(9)}, noAdmin},
		{"server/web", "alice", api.VerbUpdate, api.UpdateRequest{Job: "ftjob", Priority: new(9)}, "at most 0"},
		{"user/bob", "bob", api.VerbDrain, "m1", noAdmin},
		{"user/bob", "bob", api.VerbRemove, "c1", noAdmin},
		{"server/web", "ops", api.VerbRevoke, "user/alice", noAdmin},
		{"admin/ops", "ops", api.VerbRevoke, "admin/ops", "your own"},
		{"admin/ops", "ops", api.VerbRevoke, "user/bob", ""},
	} {
		id := c.authority.Identity(t, tt.certificate)
		control := c.dial("", id.ClientTLS(pki.Coordinator))
		payload, _ := json.Marshal(tt.request)
		err := control.Order(testtool.Context(t), wire.Sender{Certificate: id.Name(), User: tt.user}, tt.verb, payload)
		control.Close()
		if !strings.Contains(fmt.Sprint(err), cmp.Or(tt.refusal, "<nil>")) {
			t.Errorf("%s: %s %.40s: error %v, want %q", tt.certificate, tt.verb, payload, err, tt.refusal)
		}
	}

	var log []ledger.Action
	err := c.request(api.VerbAudit, nil, &log)
	got := ""
	for _, a := range log {
		got += fmt.Sprintf("%s %s %s; ", a.User, a.Job, a.What)
	}
	want := "alice j@alice submit; bob j@bob submit; alice ftjob submit, through server/web; alice ftjob hold; ops j@alice cancel; " +
		"alice j@alice remove; alice j@alice restore; ops  revoke user/bob; "
	if err != nil || got != want {
		t.Errorf("the audit log has\n%s\nwant\n%s\nerror %v", got, want, err)
	}
}

func TestRevokeRefusesAMistypedName(t *testing.T) {
	t.Parallel()
	a := pkitest.New(t)
	c := newTestCluster(t, a, "c1")
	dial := func(name string) *client.Client {
		user, err := client.Dial(c.hubs[0], a.Identity(t, name))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(user.Close)
		return user
	}

	if err := dial("user/bob").Submit(t.Context(), wire.JobInfo{ID: "a@bob"}); err != nil {
		t.Fatal(err)
	}

	ops := dial("admin/ops")
	for _, name := range []string{"user/bobb", "admin/bob", "node/c1"} {
		if _, err := ops.Revoke(t.Context(), name, false); !errors.Is(err, client.ErrUnknownCredential) {
			t.Errorf("%s: got %v", name, err)
		}
	}

	for name, jobs := range map[string]int{"user/bob": 1, "user/new": 0} {
		if held, err := ops.Revoke(t.Context(), name, jobs == 0); err != nil || len(held) != jobs {
			t.Errorf("%s: held %v, %v", name, held, err)
		}
	}
	if _, err := ops.Revoke(t.Context(), "coordinator/c1", true); err == nil || !strings.Contains(err.Error(), "is the only one") {
		t.Errorf("the only coordinator: got %v", err)
	}
	if revoked := c.cluster().Revoked; len(revoked) != 2 {
		t.Errorf("revoked: %v", revoked)
	}
}

// A coordinator that has just started has heard from nobody. That is no evidence that the others work.
func TestANewCoordinatorCountsOnNoOther(t *testing.T) {
	c := &Coordinator{cfg: Config{ID: "c1", Patience: time.Hour}, opened: time.Now()}
	if err := c.checkMajority([]ledger.Peer{{ID: "c1"}, {ID: "c3"}}); err == nil {
		t.Error("a coordinator that has never reported counts toward the majority")
	}
}

func TestARemovalMustLeaveAMajority(t *testing.T) {
	testtool.Long(t)
	t.Parallel()

	c := newTestCluster(t, nil, "c1", "c2", "c3")
	all := c.cluster().Coordinators
	c.members["c2"].stop()
	testtool.Until(t, "c2 is listed as silent", func() bool { return slices.Equal(c.cluster().Silent, all[1:2]) })

	if err := c.request(api.VerbRemove, all[2].ID, nil); err == nil || !strings.Contains(err.Error(), "no majority") {
		t.Errorf("a working coordinator: got %v", err)
	}
	if err := c.request(api.VerbRemove, all[1].ID, nil); err != nil {
		t.Errorf("the silent coordinator: %v", err)
	}
}
