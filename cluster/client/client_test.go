package client

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"carillon/cluster/pki"
	"carillon/cluster/pki/pkitest"
	"carillon/internal/testtool"
)

// A program that runs for long outlives its certificate. Its next request that fails names the cause.
func TestRequestWithAnExpiredCertificateSaysSo(t *testing.T) {
	user, err := pki.Load(pki.FilesIn(pkitest.New(t).IssueFor(t, "user/alice", -time.Hour)))
	if err != nil {
		t.Fatal(err)
	}
	c, err := Dial(testtool.FreePorts(t, 1)[0], user)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()

	ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	if _, err := c.Jobs(ctx); !strings.Contains(fmt.Sprint(err), "certificate of user alice expired") {
		t.Error(err)
	}
}
