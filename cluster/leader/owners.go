package leader

import (
	"fmt"
	"time"

	"carillon/cluster/api"
	"carillon/cluster/ledger"
	"carillon/cluster/wire"
	"carillon/job"
)

// User is the authenticated sender of a request.
type User struct {
	Name  string
	Admin bool   // whether the user may change the jobs of others
	Via   string // certificate name of the server that acts on the user's behalf, or ""

	Certificate string // role/name of the certificate that has sent the request
}

// mayChange returns an error unless the user owns a job, or is an administrator. j is nil if the job is not listed.
func (u User) mayChange(id job.ID, j *ledger.Job) error {
	name, owner := id.Split()
	if name == "" && id != "" {
		return noJobError(id)
	}

	if owner == "" && j != nil {
		owner = j.Owner
	}
	if u.Admin || owner == u.Name || owner == "" {
		return nil
	}
	return fmt.Errorf("job %s belongs to %s; only its owner or an administrator may change it", id, owner)
}

// ProposeFor adds a user's entry to the ledger, and the action to the audit log. If the entry is about a job, the
// user must be its owner or an administrator.
func (l *Leader) ProposeFor(u User, action string, e ledger.Entry) error {
	if err := l.checkElected(); err != nil {
		return err
	}
	if err := u.mayChange(e.Job, l.jobByID(e.Job)); err != nil {
		return err
	}

	e.User = u.Name
	e.Certificate = u.Certificate
	e.Action = wire.Shorten(action, maxNameSize)

	// A server that acts for users, with Admin set, may change any job. But only a real administrator may exceed
	// the limits on priority and on the number of open jobs.
	e.Admin = u.Admin && u.Via == ""
	if u.Via != "" {
		e.Action += ", through " + u.Via
	}

	if err := l.Propose(e); err != nil {
		return err
	}

	l.log.Info("request", "user", u.Name, "job", e.Job, "action", e.Action)
	return nil
}

// Record adds an action, such as draining a machine, to the audit log, and changes nothing else in the ledger. If id
// is not empty, the user must be allowed to change that job.
func (l *Leader) Record(u User, id job.ID, action string) error {
	return l.ProposeFor(u, action, ledger.Entry{Job: id, Note: &struct{}{}})
}

// Update changes a job's priority or time limit, or puts the job on hold, or releases it. If a running job is put on
// hold, it saves a checkpoint and gives up its machines.
func (l *Leader) Update(u User, r api.UpdateRequest) error {
	if err := l.checkElected(); err != nil {
		return err
	}

	switch j := l.jobByID(r.Job); {
	case j == nil:
		return noJobError(r.Job)
	case j.End != nil && !j.IsRestricted():
		return fmt.Errorf("job %s has ended; only an open job can be changed", r.Job)
	}

	return l.ProposeFor(u, r.Update.String(), ledger.Entry{Job: r.Job, Update: &r.Update})
}

// SetLimits changes the highest priority and the number of open jobs that users are allowed. Jobs that were already
// submitted are not affected.
func (l *Leader) SetLimits(u User, update ledger.LimitsUpdate) error {
	action := "limits"
	if update.Priority != nil {
		action += fmt.Sprint(", priority ", *update.Priority)
	}
	if update.OpenJobs != nil {
		action += fmt.Sprint(", open jobs ", *update.OpenJobs)
	}
	return l.ProposeFor(u, action, ledger.Entry{Limits: &update})
}

// Audit returns what users have done, oldest first.
func (l *Leader) Audit() (log []ledger.Action, err error) {
	err = l.asLeader(func(time.Time) error {
		log = l.cfg.Ledger.State().Audit
		return nil
	})
	return log, err
}
