package leader

import (
	"time"

	"carillon/cluster/api"
	"carillon/cluster/ledger"
	"carillon/cluster/schedule"
	"carillon/job"
)

// Overview summarizes a cluster for monitoring.
type Overview struct {
	Jobs     map[job.State]int       // the number of jobs in each state
	Machines map[string]int          // the number of machines in each state
	Wanted   map[string]int          // how many machines the jobs could use, by kind; nil until the scheduler has run
	Usage    map[string]ledger.Usage // by owner
	Warnings []string                // warnings about machines

	// CheckpointAge is the time since each running job's newest checkpoint, or since this coordinator began to lead
	// the job if that is shorter.
	CheckpointAge map[job.ID]time.Duration
}

// Overview returns the cluster's overview.
func (l *Leader) Overview() (Overview, error) {
	o := Overview{Jobs: map[job.State]int{}, Machines: map[string]int{}}
	jobs, err := l.Jobs()
	if err != nil {
		return o, err
	}
	for _, j := range jobs {
		o.Jobs[j.State]++
	}

	var r api.MachinesRequest
	for {
		page, err := l.Machines(r)
		if err != nil {
			return o, err
		}
		if len(page) == 0 {
			break
		}
		for _, m := range page {
			o.Machines[m.State]++
			r.After = m.Name
		}
	}

	err = l.asLeader(func(now time.Time) error {
		state := l.cfg.Ledger.State()
		o.Warnings = l.machineWarnings(now)

		o.Usage = map[string]ledger.Usage{}
		o.CheckpointAge = map[job.ID]time.Duration{}
		for owner, u := range state.Usage {
			o.Usage[owner] = u.At(l.clock(now))
		}

		for _, j := range state.OpenJobs() {
			if s := l.term.stateOf(j); s.isActive && j.Devices > 0 {
				o.CheckpointAge[j.ID] = min(now.Sub(s.memory.jobSince), now.Sub(s.memory.headChanged))
			}
		}

		if s := &l.term.scheduler; !s.at.IsZero() {
			o.Wanted = schedule.Wanted(s.cluster.Jobs, s.hardware)
		}
		return nil
	})
	return o, err
}
