package coordinator

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"carillon/cluster/api"
	"carillon/cluster/leader"
	"carillon/cluster/wire"
	"carillon/internal/testtool"
	"carillon/job"
	"carillon/job/recipe"
)

// jobOfThisVersion returns a submission with the identity that this program derives.
func jobOfThisVersion(t *testing.T, id job.ID) wire.JobInfo {
	base, data := [32]byte{1}, [32]byte{2}
	info := wire.JobInfo{ID: id, Spec: testSpec(t, nil), Model: "m", BaseHash: fmt.Sprintf("%x", base), DataHash: fmt.Sprintf("%x", data)}
	spec, err := info.DecodeSpec()
	if err != nil {
		t.Fatal(err)
	}
	info.Identity = fmt.Sprintf("%x", recipe.Identity(spec, base, data))
	return info
}

// Followers say it too, so the first coordinator that is upgraded does, while an old one leads.
func TestCoordinatorsNameTheJobsThatTheyCannotContinue(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, nil, "c1", "c2", "c3")
	c.submit(jobOfThisVersion(t, "new"))
	old := jobOfThisVersion(t, "old")
	old.Identity = strings.Repeat("0", 64)
	if err := c.request(api.VerbSubmit, old, nil); !strings.Contains(fmt.Sprint(err), "cannot train the jobs of your version") {
		t.Errorf("a submission of another version: %v", err)
	}
	testtool.Until(t, "an earlier leader has accepted it", func() bool {
		return c.leader().coordinator().leader.Submit(leader.User{},
			old) == nil
	})
	for name := range c.members {
		c.statusSays("coordinator "+name+": ", "cannot continue these jobs of another version: old;")
	}
	if err := c.request(api.VerbStop, api.StopRequest{Job: "old"}, nil); err != nil {
		t.Fatal(err)
	}
	testtool.Until(t, "the errors have gone with the job", func() bool {
		return !slices.ContainsFunc(c.status().Errors, func(e string) bool { return strings.Contains(e, "another version") })
	})
}
