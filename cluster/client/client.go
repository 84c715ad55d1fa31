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
	"time"

	"carillon/cluster/coordinator"
	"carillon/cluster/leader"
	"carillon/cluster/pki"
	"carillon/cluster/wire"
	"carillon/job"
)

// Client is safe for concurrent use.
type Client struct {
	control      *wire.Control
	user         *pki.Identity // nil on loopback
	coordinators string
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
	return &Client{control, user, coordinators}, nil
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
	return Target{c.coordinators, new(c.user.Files())}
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
	payload, err := json.Marshal(info)
	if err == nil {
		_, err = c.send(ctx, startTimeout, coordinator.VerbSubmit, payload)
	}
	return err
}

// Status describes a job; with "", the running one, or else the last.
func (c *Client) Status(ctx context.Context, id job.ID) (leader.Status, error) {
	return ask[leader.Status](ctx, c, answerTimeout, coordinator.VerbStatus, id)
}

// Stop ends a job, after its last finished step is saved.
func (c *Client) Stop(ctx context.Context, r leader.StopRequest) error {
	_, err := ask[struct{}](ctx, c, answerTimeout, coordinator.VerbStop, r)
	return err
}

// Jobs lists the jobs, in the order in which they run.
func (c *Client) Jobs(ctx context.Context) ([]leader.JobSummary, error) {
	return ask[[]leader.JobSummary](ctx, c, answerTimeout, coordinator.VerbJobs, nil)
}

// Forget takes a job that has ended off the list.
func (c *Client) Forget(ctx context.Context, id job.ID) error {
	if _, err := c.Status(ctx, id); err != nil { // there is no such job
		return err
	}
	return c.order(ctx, coordinator.VerbForget, string(id))
}

// Cluster describes the coordinators, and names the store.
func (c *Client) Cluster(ctx context.Context) (coordinator.ClusterStatus, error) {
	return ask[coordinator.ClusterStatus](ctx, c, answerTimeout, coordinator.VerbCluster, nil)
}

// Await is Cluster for coordinators that may just have been started.
func (c *Client) Await(ctx context.Context) (coordinator.ClusterStatus, error) {
	return ask[coordinator.ClusterStatus](ctx, c, startTimeout, coordinator.VerbCluster, nil)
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
	return c.order(ctx, coordinator.VerbRemove, id)
}

// Revoke ends the access of ROLE/NAME forever.
func (c *Client) Revoke(ctx context.Context, name string) error {
	return c.order(ctx, coordinator.VerbRevoke, name)
}

// RevokeToken stops further machines from joining with a token.
func (c *Client) RevokeToken(ctx context.Context, token string) error {
	t, err := pki.ParseToken(token)
	if err != nil {
		return err
	}
	return c.Revoke(ctx, coordinator.TokenPrefix+t.ID)
}

// order sends a request whose payload is a name and whose answer is empty.
func (c *Client) order(ctx context.Context, verb, name string) error {
	_, err := c.send(ctx, answerTimeout, verb, []byte(name))
	return err
}

// ask sends a request and decodes the answer, both as JSON.
func ask[T any](ctx context.Context, c *Client, limit time.Duration, verb string, request any) (answer T, err error) {
	text, err := json.Marshal(request)
	if err == nil {
		text, err = c.send(ctx, limit, verb, text)
	}
	if err == nil && len(text) > 0 {
		err = json.Unmarshal(text, &answer)
	}
	return answer, err
}

// send returns the leader's own error without technical context.
func (c *Client) send(ctx context.Context, limit time.Duration, verb string, payload []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("no answer within %.0f seconds: %w", limit.Seconds(), ErrNoAnswer))
	defer cancel()
	answer, err := c.control.Request(ctx, verb, payload)
	if remote, ok := errors.AsType[*wire.RemoteError](err); ok {
		return nil, remote
	}
	if _, expired := c.user.CheckExpiry(time.Now()); err != nil && expired != nil { // since Dial, or before
		return nil, expired
	}
	return answer, err
}
