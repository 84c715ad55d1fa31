// Package client is a user's connection to a cluster: one method for each request that the coordinators answer.
//
// A request goes to the leader, and is repeated while a new leader is elected. Metrics asks all coordinators,
// because each one stores only the metrics of the steps during which it was the leader.
//
// A request without an answer ends with ErrNoAnswer. It may still have been carried out, but every request can
// safely be repeated.
package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/user"
	"slices"
	"strconv"
	"strings"
	"time"

	"carillon/cluster/api"
	"carillon/cluster/ledger"
	"carillon/cluster/pki"
	"carillon/cluster/wire"
	"carillon/internal/timeouts"
	"carillon/job"
	"carillon/job/rng"
)

// Client sends a user's requests to the coordinators. It is safe for concurrent use.
type Client struct {
	control      *wire.Control
	user         *pki.Identity // nil in a cluster without TLS, which runs only on loopback
	coordinators string
	sender       wire.Sender
}

// Dial starts to connect to the coordinators, a comma-separated list of host or host:port. user is the client's
// certificate. It is nil for a cluster without TLS, which runs only on loopback.
func Dial(coordinators string, user *pki.Identity) (*Client, error) {
	urls, err := wire.HubURLs(coordinators)
	if err != nil {
		return nil, job.BadInput(err)
	}

	cfg := wire.ControlConfig{Coordinators: urls, Log: slog.New(slog.DiscardHandler)}
	if user != nil {
		cfg.TLS = user.ClientTLS(pki.Coordinator)
	}

	control, err := wire.Dial(cfg)
	if err != nil {
		return nil, err
	}
	return &Client{
		control:      control,
		user:         user,
		coordinators: coordinators,
		sender:       SenderOf(user),
	}, nil
}

// Target has what another process on this machine needs to connect to the same cluster as the same user.
type Target struct {
	Coordinators string
	User         *pki.Files // nil in a cluster without TLS
}

// Target returns the client's coordinators and the files of its certificate.
func (c *Client) Target() Target {
	if c.user == nil {
		return Target{Coordinators: c.coordinators}
	}
	return Target{Coordinators: c.coordinators, User: new(c.user.Files())}
}

// Dial loads the user's identity, and starts to connect.
func (t Target) Dial() (*Client, error) {
	if t.User == nil {
		return Dial(t.Coordinators, nil)
	}

	user, err := pki.Load(*t.User)
	if err != nil {
		return nil, err
	}
	return Dial(t.Coordinators, user)
}

// Close ends the connections.
func (c *Client) Close() { c.control.Close() }

// Only the leader answers, so a request's timeout must leave time for an election. startTimeout is for requests to a
// cluster that may just have been started, and answerTimeout for all others.
const (
	startTimeout  = time.Minute
	answerTimeout = timeouts.Network
)

// ErrNoAnswer is in the chain of a request's error if no leader has answered in time.
var ErrNoAnswer = errors.New("is a majority of the coordinators running?")

// Submit adds a job to the queue. Its data and base model must be in the store.
func (c *Client) Submit(ctx context.Context, info wire.JobInfo) error {
	return c.order(ctx, startTimeout, api.VerbSubmit, info)
}

// Import makes the leader copy a file from the Hugging Face Hub into the store. Repeat it until the status is done or has an error.
func (c *Client) Import(ctx context.Context, r api.ImportRequest) (api.ImportStatus, error) {
	return ask[api.ImportStatus](ctx, c, startTimeout, api.VerbImport, r)
}

// Status describes a job. An empty id means the oldest job that is open (has not ended), or else the last job.
func (c *Client) Status(ctx context.Context, id job.ID) (api.Status, error) {
	return ask[api.Status](ctx, c, answerTimeout, api.VerbStatus, id)
}

// Stop ends a job, after its last finished step is saved.
func (c *Client) Stop(ctx context.Context, r api.StopRequest) error {
	return c.order(ctx, answerTimeout, api.VerbStop, r)
}

// Jobs lists the jobs, the oldest first.
func (c *Client) Jobs(ctx context.Context) ([]api.JobSummary, error) {
	return ask[[]api.JobSummary](ctx, c, answerTimeout, api.VerbJobs, nil)
}

// Forget takes a job that has ended off the list.
func (c *Client) Forget(ctx context.Context, id job.ID) error {
	// VerbForget succeeds for an unknown job. Ask for the status first, so that a wrong ID gives an error.
	if _, err := c.Status(ctx, id); err != nil {
		return err
	}
	return c.order(ctx, answerTimeout, api.VerbForget, string(id))
}

// Cluster describes the coordinators, and names the store.
func (c *Client) Cluster(ctx context.Context) (api.ClusterStatus, error) {
	return ask[api.ClusterStatus](ctx, c, answerTimeout, api.VerbCluster, nil)
}

// Await waits up to a minute for coordinators that may just have been started, and describes the cluster.
func (c *Client) Await(ctx context.Context) (api.ClusterStatus, error) {
	return ask[api.ClusterStatus](ctx, c, startTimeout, api.VerbCluster, nil)
}

// RemoveCoordinator removes a coordinator forever.
func (c *Client) RemoveCoordinator(ctx context.Context, name string) error {
	all, err := c.Cluster(ctx)
	if err != nil {
		return err
	}

	id, err := all.CoordinatorID(name)
	if err != nil {
		return err
	}
	return c.order(ctx, answerTimeout, api.VerbRemove, id)
}

// order sends a request that changes something, in the user's name.
func (c *Client) order(ctx context.Context, limit time.Duration, verb string, request any) error {
	payload, err := json.Marshal(request)
	if err != nil {
		return err
	}
	return c.send(ctx, limit, func(ctx context.Context) error { return c.control.Order(ctx, c.sender, verb, payload) })
}

// ask sends a request and decodes the answer, both as JSON.
func ask[T any](ctx context.Context, c *Client, limit time.Duration, verb string, request any) (answer T, err error) {
	payload, err := json.Marshal(request)
	if err != nil {
		return answer, err
	}

	var reply []byte
	err = c.send(ctx, limit, func(ctx context.Context) (err error) {
		reply, err = c.control.Request(ctx, verb, payload)
		return err
	})
	if err != nil {
		return answer, err
	}

	if len(reply) > 0 {
		err = json.Unmarshal(reply, &answer)
	}
	return answer, err
}

// send runs a request with a time limit. If the leader answers with an error, send returns that error unwrapped.
func (c *Client) send(ctx context.Context, limit time.Duration, request func(context.Context) error) error {
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("no answer within %.0f seconds: %w", limit.Seconds(), ErrNoAnswer))
	defer cancel()

	err := request(ctx)
	if err == nil {
		return nil
	}
	if remote, ok := errors.AsType[*wire.RemoteError](err); ok {
		return remote
	}

	// No leader has answered. If the user's certificate has expired by now, that is the likely cause, so
	// report it instead of a vague connection error.
	if _, expired := c.user.CheckExpiry(time.Now()); expired != nil {
		return expired
	}
	if expired, ok := errors.AsType[*pki.ExpiredError](err); ok {
		return expired
	}
	return err
}

// SenderOf returns the user in whose name requests are sent, which is the holder of the certificate id. In a cluster
// without TLS, id is nil, and the sender is the operating system's user, with the role of an administrator.
func SenderOf(id *pki.Identity) wire.Sender {
	if id != nil {
		return wire.Sender{Certificate: id.Name(), User: id.Name().Name}
	}

	name := pki.Name{Role: pki.Admin, Name: strconv.Itoa(os.Getuid())}
	if u, err := user.Current(); err == nil {
		name.Name = plainName(u.Username)
	}
	return wire.Sender{Certificate: name, User: name.Name}
}

// plainName converts a user's name to one that is valid in a certificate. Different names stay different.
func plainName(name string) string {
	if pki.CheckUserName(name) == nil {
		return name
	}
	return fmt.Sprintf("%.50s-%08x", job.IDFor(name), uint32(rng.HashName(name)))
}

// User returns the owner of the jobs that the client submits.
func (c *Client) User() string { return c.sender.User }

// For returns a client that shares c's connections and acts on behalf of the named user. That requires a certificate
// with the role pki.Server, or a cluster without certificates. Otherwise, or if name is empty, the new client acts
// for the same user as c.
func (c *Client) For(name string) *Client {
	other := *c
	if name != "" && (c.user == nil || c.sender.Certificate.Role == pki.Server) {
		other.sender.User = plainName(name)
	}
	return &other
}

// Resolve returns the ID of the job that a name refers to. A job's full ID includes its owner, which users may omit
// for their own jobs. A name that matches none of the user's jobs is taken as a full ID.
//
// An empty name refers to the user's open job, and is an error if they have several. Without an open job it refers to
// their last one. The result is empty if the user has no job at all.
func (c *Client) Resolve(ctx context.Context, name job.ID) (job.ID, error) {
	all, err := c.Jobs(ctx)
	if err != nil {
		return name, err
	}

	var own []api.JobSummary
	for _, j := range all {
		if j.ID == name.OwnedBy(c.User()) {
			return j.ID, nil
		}
		if j.Owner == c.User() {
			own = append(own, j)
		}
	}

	if name != "" {
		return name, nil
	}
	return defaultJob(own)
}

// defaultJob returns the only open job among a user's jobs, or else the last job, or else "". Several open jobs are an error.
func defaultJob(own []api.JobSummary) (job.ID, error) {
	var open []string
	for _, j := range own {
		if !j.State.HasEnded() {
			open = append(open, string(j.ID))
		}
	}

	switch {
	case len(open) > 1:
		return "", fmt.Errorf("you have %d open jobs; name one: %s", len(open), wire.Shorten(strings.Join(open, ", "), 400))
	case len(open) == 1:
		return job.ID(open[0]), nil
	case len(own) > 0:
		return own[len(own)-1].ID, nil
	}
	return "", nil
}

// Update changes a job's priority or time limit, or holds or releases it.
func (c *Client) Update(ctx context.Context, id job.ID, u ledger.Update) error {
	return c.order(ctx, answerTimeout, api.VerbUpdate, api.UpdateRequest{Job: id, Update: u})
}

// Retry returns a job that has failed or was stopped to the queue.
func (c *Client) Retry(ctx context.Context, id job.ID) error {
	s, err := c.Status(ctx, id)
	if err != nil {
		return err
	}

	if s.End == nil {
		return fmt.Errorf("job %s is %s; only a failed or stopped job can be retried", id, s.State)
	}
	return c.order(ctx, answerTimeout, api.VerbRetry, id)
}

// SetLimits changes the limits on the priority and the number of open jobs that users may have.
func (c *Client) SetLimits(ctx context.Context, u ledger.LimitsUpdate) error {
	return c.order(ctx, answerTimeout, api.VerbLimit, u)
}

// StopOwned stops all open jobs of an owner, and returns their ids.
func (c *Client) StopOwned(ctx context.Context, owner string, discard bool) (stopped []job.ID, err error) {
	all, err := c.Jobs(ctx)
	if err != nil {
		return nil, err
	}

	// Stop the newest jobs first. Stopping an older, running job first would let one of the queued ones start.
	for _, j := range slices.Backward(all) {
		if j.Owner != owner || j.State.HasEnded() {
			continue
		}
		if err := c.Stop(ctx, api.StopRequest{Job: j.ID, Discard: discard}); err != nil {
			return stopped, err
		}
		stopped = append(stopped, j.ID)
	}
	return stopped, nil
}

// AnnounceRestore checks that the user may roll a job back, and records the restore in the audit log.
func (c *Client) AnnounceRestore(ctx context.Context, id job.ID) error {
	return c.order(ctx, answerTimeout, api.VerbRestore, id)
}

// Audit returns what users have done, the oldest first.
func (c *Client) Audit(ctx context.Context) ([]ledger.Action, error) {
	return ask[[]ledger.Action](ctx, c, answerTimeout, api.VerbAudit, nil)
}

// StopAll stops the given jobs, and waits until all have ended. It keeps trying during elections.
func (c *Client) StopAll(ctx context.Context, reason string, ids ...job.ID) error {
	for tick := time.Tick(500 * time.Millisecond); ctx.Err() == nil; <-tick {
		all, err := c.Jobs(ctx)
		if err != nil {
			continue // There may be no leader at the moment.
		}

		remaining := slices.DeleteFunc(all, func(j api.JobSummary) bool { return j.State.HasEnded() || !slices.Contains(ids, j.ID) })
		if len(remaining) == 0 {
			return nil
		}

		// Stop the newest jobs first. Stopping an older, running job first would let one of the queued ones start.
		for _, j := range slices.Backward(remaining) {
			err := c.Stop(ctx, api.StopRequest{Job: j.ID, Reason: reason})
			if wire.IsRemote(err) { // After any other error, the next round tries again.
				return err
			}
		}
	}
	return ctx.Err()
}
