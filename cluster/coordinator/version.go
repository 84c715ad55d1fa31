package coordinator

import (
	"errors"
	"fmt"
	"slices"

	"carillon/cluster/leader"
	"carillon/cluster/ledger"
	"carillon/cluster/wire"
	"carillon/internal/version"
	"carillon/job"
	"carillon/job/recipe"
)

// protocol names the versions that all coordinators of a cluster must share
// (cluster/PROTOCOL.md#one-version-at-a-time).
var protocol = fmt.Sprintf("ledger %d, messages %d, jobs %d", ledger.Version, wire.Version, recipe.IdentityFormat)

// checkProtocol returns an error if a majority of the coordinators has a different protocol version than this one.
func (c *Coordinator) checkProtocol(peers []peerInfo) error {
	others := slices.DeleteFunc(slices.Clone(peers), func(p peerInfo) bool { return p.Protocol == c.cfg.protocol })
	if 2*len(others) <= len(c.cfg.Cluster.Join) {
		return nil
	}
	return fmt.Errorf("this coordinator cannot join: it has the protocol version %q, and the others have %q; "+
		"install their version, or upgrade all as docs/cluster/setup.md#upgrading says", c.cfg.protocol, others[0].Protocol)
}

// submit answers VerbSubmit. It refuses a job that this version could not train.
func (c *Coordinator) submit(u leader.User, info wire.JobInfo) error {
	err := c.asLeader(info.CheckVersion)
	if errors.Is(err, job.ErrOtherVersion) {
		return fmt.Errorf("the cluster runs carillon %s, which cannot train the jobs of your version; submit it with the cluster's",
			version.Program())
	}
	if err != nil {
		return err
	}
	return c.leader.Submit(u, info)
}
