package leader

import (
	"time"

	"carillon/job"
)

// Overview counts what a cluster has, for monitoring.
type Overview struct {
	Jobs     map[job.State]int // the listed jobs, by state
	Machines map[string]int    // the listed machines, by state

	// CheckpointAge is how long the current job's newest checkpoint has been the newest, but at most since
	// this coordinator has led the job.
	CheckpointAge time.Duration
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
	for r := (MachinesRequest{}); ; {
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
		m := l.term.job.memory
		o.CheckpointAge = min(now.Sub(m.jobSince), now.Sub(m.headChanged))
		return nil
	})
	return o, err
}
