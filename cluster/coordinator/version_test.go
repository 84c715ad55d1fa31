package coordinator

import (
	"fmt"
	"strings"
	"testing"

	"carillon/cluster/api"
	"carillon/cluster/wire"
	"carillon/job"
	"carillon/job/recipe"
)

// jobOfThisVersion returns a submission with the identity that this program derives.
func jobOfThisVersion(t *testing.T, id job.ID) wire.JobInfo {
	base := [32]byte{1}
	data := [32]byte{2}
	info := wire.JobInfo{ID: id, Spec: testSpec(t, nil), Model: "aa", BaseHash: fmt.Sprintf("%x", base), DataHash: fmt.Sprintf("%x", data)}
	spec, err := info.DecodeSpec()
	if err != nil {
		t.Fatal(err)
	}
	info.Identity = fmt.Sprintf("%x", recipe.Identity(spec, base, data))
	return info
}

func TestSubmissionOfAnotherVersionIsRefused(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, nil, "c1")
	c.submit(jobOfThisVersion(t, "new"))

	old := jobOfThisVersion(t, "old")
	old.Identity = strings.Repeat("0", 64)
	if err := c.request(api.VerbSubmit, old, nil); !strings.Contains(fmt.Sprint(err), "cannot train the jobs of your version") {
		t.Errorf("a submission of another version: %v", err)
	}
}

// A coordinator of another version exits, with its old directory or with an empty one. Raft must not reach it,
// or it would find a leader and stay.
func TestCoordinatorOfAnotherVersionRefusesToJoin(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, nil, "c1", "c2", "c3")
	c.awaitThreeVoters()

	m := c.members["c1"]
	m.stop()
	m.cfg.protocol = "another"
	for range 2 {
		m.start()
		m.awaitExit("upgrade all")
		m.loseDisk()
	}
	c.submit(jobOfThisVersion(t, "a"))
}
