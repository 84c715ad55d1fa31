// Package client is a user's connection to a cluster: one method for each request that the coordinators answer.
//
// # How
//
// A request goes to the leader, and is repeated while another one is elected. Metrics asks all coordinators, because each
// has the steps that it wrote as the leader.
//
// # Failure
//
// A request without an answer ends with ErrNoAnswer. It may still have been carried out; every request can be repeated.
//
// # Who decides
//
// The leader.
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
	"carillon/internal/cluster/wire"
	"carillon/job"
	"carillon/job/rng"
)

// Client is safe for concurrent use.
type Client struct {
	control      *wire.Control
	user         *pki.Identity // nil on loopback
	coordinators string
	sender       wire.Sender
}

// handshakeTimeout leaves time for a user who is far away, or whose tunnel opens only when it is used.
const handshakeTimeout = 3 * time.Second

// Dial starts to connect to coordinators: host or host:port, separated by commas. user is nil on loopback.
func Dial(coordinators string, user *pki.Identity) (*Client, error) {
	urls, err := wire.HubURLs(coordinators)
	if err != nil {
		return nil, job.BadInput(err)
	}
	cfg := wire.ControlConfig{Coordinators: urls, Log: slog.New(slog.DiscardHandler), HandshakeTimeout: handshakeTimeout}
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

// Target is what another process on this machine needs to connect like a client.
type Target struct {
	Coordinators string
	User         *pki.Files // nil on loopback
}

// Target returns the client's Target.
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

// The time limits of requests leave time to elect a leader: the first one, or another.
const (
	startTimeout  = time.Minute
	answerTimeout = 10 * time.Second
)

// ErrNoAnswer is in the chain of a request's error if no leader has answered in time.
var ErrNoAnswer = errors.New("is a majority of the coordinators running?")

// Submit adds a job to the queue. Its data and base model must be in the store.
func (c *Client) Submit(ctx context.Context, info wire.JobInfo) error {
	return c.order(ctx, startTimeout, api.VerbSubmit, info)
}

// Status describes a job; with "", the oldest open one, or else the last.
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
	if _, err := c.Status(ctx, id); err != nil { // there is no such job
		return err
	}
	return c.order(ctx, answerTimeout, api.VerbForget, string(id))
}

// Cluster describes the coordinators, and names the store.
func (c *Client) Cluster(ctx context.Context) (api.ClusterStatus, error) {
	return ask[api.ClusterStatus](ctx, c, answerTimeout, api.VerbCluster, nil)
}

// Await is Cluster for coordinators that may just have been started.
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

// Revoke ends the access of ROLE/NAME forever.
func (c *Client) Revoke(ctx context.Context, name string) error {
	return c.order(ctx, answerTimeout, api.VerbRevoke, name)
}

// RevokeToken stops further machines from joining with a token.
func (c *Client) RevokeToken(ctx context.Context, token string) error {
	t, err := pki.ParseToken(token)
	if err != nil {
		return err
	}
	return c.Revoke(ctx, api.TokenPrefix+t.ID)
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
	text, err := json.Marshal(request)
	if err == nil {
		err = c.send(ctx, limit, func(ctx context.Context) (err error) {
			text, err = c.control.Request(ctx, verb, text)
			return err
		})
	}
	if err == nil && len(text) > 0 {
		err = json.Unmarshal(text, &answer)
	}
	return answer, err
}

// send returns the leader's own error without technical context.
func (c *Client) send(ctx context.Context, limit time.Duration, request func(context.Context) error) error {
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("no answer within %.0f seconds: %w", limit.Seconds(), ErrNoAnswer))
	defer cancel()
	err := request(ctx)
	if remote, ok := errors.AsType[*wire.RemoteError](err); ok {
		return remote
	}
	if _, expired := c.user.CheckExpiry(time.Now()); err != nil && expired != nil { // since Dial, or before
		return expired
	}
	return err
}

// SenderOf returns the holder of a certificate. Without one it is the operating system's user, who may do everything.
func SenderOf(id *pki.Identity) wire.Sender {
	name := pki.Name{Role: pki.Admin, Name: strconv.Itoa(os.Getuid())}
	if id != nil {
		name = id.Name()
	} else if u, err := user.Current(); err == nil {
		name.Name = plainName(u.Username)
	}
	return wire.Sender{Certificate: name, User: name.Name}
}

// plainName returns a name that a certificate could have. Different names stay different.
func plainName(name string) string {
	if pki.CheckUserName(name) == nil {
		return name
	}
	return fmt.Sprintf("%.50s-%08x", job.IDFor(name), uint32(rng.HashName(name)))
}

// User returns the owner of the jobs that the client submits.
func (c *Client) User() string { return c.sender.User }

// For returns a client on the same connections that acts in another user's name, if that is set and the certificate allows it.
func (c *Client) For(name string) *Client {
	other := *c
	if name != "" && (c.user == nil || c.sender.Certificate.Role == pki.Server) {
		other.sender.User = plainName(name)
	}
	return &other
}

// Resolve returns the id of the job that the user means: their own of that name, or else the one with that id. "" means their only
// open job, or else their last one. It stays "" if they have none.
func (c *Client) Resolve(ctx context.Context, name job.ID) (job.ID, error) {
	all, err := c.Jobs(ctx)
	id := name
	open := []string{}
	for _, j := range all {
		switch {
		case j.ID == name.OwnedBy(c.User()):
			return j.ID, nil
		case name != "" || j.Owner != c.User():
		case !j.State.HasEnded():
			id = j.ID
			open = append(open, string(j.ID))
		case len(open) == 0:
			id = j.ID
		}
	}
	if len(open) > 1 {
		return "", fmt.Errorf("you have %d open jobs; name one: %s", len(open), wire.Shorten(strings.Join(open, ", "), 400))
	}
	return id, err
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

// SetLimits changes the limits of users.
func (c *Client) SetLimits(ctx context.Context, u ledger.LimitsUpdate) error {
	return c.order(ctx, answerTimeout, api.VerbLimit, u)
}

// StopOwned stops all open jobs of an owner, and returns their ids.
func (c *Client) StopOwned(ctx context.Context, owner string, discard bool) (stopped []job.ID, err error) {
	all, err := c.Jobs(ctx)
	if err != nil {
		return nil, err
	}

	for _, j := range slices.Backward(all) { // so that no queued one starts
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

// AnnounceRestore returns an error unless the user may roll a job back, and records that they do.
func (c *Client) AnnounceRestore(ctx context.Context, id job.ID) error {
	return c.order(ctx, answerTimeout, api.VerbRestore, id)
}

// Audit returns what users have done, the oldest first.
func (c *Client) Audit(ctx context.Context) ([]ledger.Action, error) {
	return ask[[]ledger.Action](ctx, c, answerTimeout, api.VerbAudit, nil)
}

// StopAll stops those of the jobs that are open, and waits until they have ended. It outlasts elections.
func (c *Client) StopAll(ctx context.Context, reason string, ids ...job.ID) error {
	for tick := time.Tick(500 * time.Millisecond); ctx.Err() == nil; <-tick {
		all, err := c.Jobs(ctx)
		all = slices.DeleteFunc(all, func(j api.JobSummary) bool { return j.State.HasEnded() || !slices.Contains(ids, j.ID) })
		if err == nil && len(all) == 0 {
			return nil
		}
		for _, j := range slices.Backward(all) { // so that no queued one starts
			if err := c.Stop(ctx, api.StopRequest{Job: j.ID, Reason: reason}); wire.IsRemote(err) {
				return err
			}
		}
	}
	return ctx.Err()
}
