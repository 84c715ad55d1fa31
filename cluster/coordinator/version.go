package coordinator

import (
	"errors"
	"fmt"
	"strings"

	"carillon/cluster/leader"
	"carillon/cluster/ledger"
	"carillon/cluster/wire"
	"carillon/internal/version"
	"carillon/job"
)

// A version that computes other bits cannot continue the jobs of an earlier one. A coordinator of that version reports
// this as its fault, so the status shows it, and it leaves the leadership to those that can (handover.go).

// jobChecker finds the open jobs that this program cannot continue.
type jobChecker struct {
	isOther map[string]bool // by identity: the result of the last check, because decoding 500 recipes takes long
}

// check returns which open jobs this program cannot continue, as a sentence; "" if it can continue all.
func (k *jobChecker) check(s ledger.State) string {
	var ids []string
	checked := map[string]bool{}
	for _, id := range s.Order {
		i := s.Jobs[id].Info
		if s.Jobs[id].End != nil || i.DataHash == "" {
			continue
		}
		isOther, known := k.isOther[i.Identity]
		if !known {
			info := wire.JobInfo{Spec: i.Spec, Identity: i.Identity, BaseHash: i.BaseHash, DataHash: i.DataHash}
			isOther = errors.Is(info.CheckVersion(), job.ErrOtherVersion)
		}
		checked[i.Identity] = isOther
		if isOther {
			ids = append(ids, string(id))
		}
	}
	k.isOther = checked
	if len(ids) == 0 {
		return ""
	}
	return fmt.Sprintf("its version, %s, cannot continue these jobs of another version: %s; "+
		"let that version finish them, or cancel them, before you upgrade further",
		version.Program(), wire.Shorten(strings.Join(ids, ", "), 200))
}

// setVersionFault stores the result of jobChecker.check, and logs it if it is new.
func (c *Coordinator) setVersionFault(fault string) {
	if fault != "" && fault != c.versionFault() {
		c.log.Error("this coordinator leads only if no other can", "why", fault)
	}
	c.otherJobs.Store(fault)
}

// versionFault returns which open jobs this coordinator cannot continue, or "".
func (c *Coordinator) versionFault() string {
	fault, _ := c.otherJobs.Load().(string) // nil before the first check
	return fault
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
