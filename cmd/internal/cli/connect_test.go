package cli

import (
	"strings"
	"testing"
	"time"

	"carillon/cluster/pki/pkitest"
)

// A command checks the expiry of its own certificate, because the coordinators would only answer "bad certificate".
func TestOwnCertificateIsChecked(t *testing.T) {
	a := pkitest.New(t)
	t.Chdir(t.TempDir()) // The coordinator locks its directory before it fails.

	// Each command has a further mistake, which ends it after the check.
	for owner, args := range map[string]string{
		"user/alice":     "cluster nodes drain m1 --coordinators ,:",
		"node/m1":        "node --name other",
		"coordinator/c1": "coordinator --name c1 --coordinators 127.0.0.1 --dir unused --store unused --listen nowhere",
	} {
		printed := func(validity time.Duration) string {
			_, text := output(t, Carillon(), append(strings.Fields(args), "--tls", a.IssueFor(t, owner, validity))...)
			return text
		}

		certificate := "the certificate of " + strings.Replace(owner, "/", " ", 1)
		if text := printed(40 * 24 * time.Hour); strings.Contains(text, certificate) {
			t.Errorf("long before its expiry: %s", text)
		}
		if text := printed(time.Hour); !strings.HasPrefix(text, "warning: "+certificate+" expires at") {
			t.Errorf("before its expiry: %s", text)
		}
		if text := printed(-time.Hour); !strings.Contains(text, "tls.crt: "+certificate+" expired at") || strings.Count(text, "\n") != 1 {
			t.Errorf("after its expiry: %s", text)
		}
	}
}
