package backup

import (
	"bytes"
	"reflect"
	"slices"
	"strings"
	"testing"

	"carillon/cluster/ledger"
	"carillon/cluster/pki"
	"carillon/cluster/pki/pkitest"
)

var state = ledger.State{Version: ledger.Version, Revoked: []string{"user/bob"}}

func mustEncode(t testing.TB, id *pki.Identity) []byte {
	data, err := encode(id, state)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

func TestOnlyACoordinatorCanWriteABackup(t *testing.T) {
	ca := pkitest.New(t)
	reader := ca.Identity(t, "coordinator/c2")
	genuine := mustEncode(t, ca.Identity(t, "coordinator/c1"))

	b, err := decode(reader, genuine)
	if err != nil || b.Signer.Name != "c1" || !slices.Equal(b.State.Revoked, state.Revoked) {
		t.Errorf("a genuine backup gives %+v, %v", b, err)
	}
	if _, err := decode(nil, genuine); err == nil || !strings.Contains(err.Error(), "no certificate to verify it with") {
		t.Errorf("a signed backup without a certificate to check it: %v", err)
	}

	for name, forged := range map[string][]byte{
		"unsigned":     mustEncode(t, nil),
		"a user's":     mustEncode(t, ca.Identity(t, "user/bob")),
		"a node's":     mustEncode(t, ca.Identity(t, "node/m1")),
		"another CA's": mustEncode(t, pkitest.New(t).Identity(t, "coordinator/c1")),
		"changed":      bytes.Replace(genuine, []byte("user/bob"), []byte("user/eve"), 1),
	} {
		if _, err := decode(reader, forged); err == nil || !strings.Contains(err.Error(), "no coordinator of this cluster has signed it") {
			t.Errorf("%s: %v, want a refusal of the signature", name, err)
		}
	}
}

func FuzzDecode(f *testing.F) {
	id := pkitest.New(f).Identity(f, "coordinator/c1")
	f.Add(mustEncode(f, id))
	f.Add(mustEncode(f, nil))

	f.Fuzz(func(t *testing.T, data []byte) {
		if b, err := decode(id, data); err == nil && !reflect.DeepEqual(b.State, state) {
			t.Errorf("it accepts %+v, which nobody has signed", b.State)
		}
	})
}
