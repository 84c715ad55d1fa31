package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"carillon/cluster/api"
	"carillon/cluster/pki"
	"carillon/cluster/wire"
	"carillon/job"
)

// ErrUnknownCredential is wrapped by the errors of Revoke and RevokeToken if the name or the token is probably a mistake.
var ErrUnknownCredential = errors.New("nothing was revoked")

// Revoke permanently revokes the certificates with a name of the form ROLE/NAME, and returns the user's open jobs, which are now held.
// Unless force is set, the cluster must know the name. The name token/ID revokes a join token.
func (c *Client) Revoke(ctx context.Context, name string, force bool) (held []job.ID, _ error) {
	owner, err := pki.ParseName(name)
	if err != nil && !strings.HasPrefix(name, api.TokenPrefix) {
		return nil, err
	}

	known, err := c.knownCredentials(ctx)
	if err != nil {
		return nil, err
	}
	if !force && !slices.Contains(known, name) {
		return nil, fmt.Errorf("%w: the cluster has no record of %s; it knows %s",
			ErrUnknownCredential, name, wire.Shorten(strings.Join(known, ", "), 400))
	}

	jobs, err := c.Jobs(ctx)
	if err != nil {
		return nil, err
	}
	if err := c.order(ctx, answerTimeout, api.VerbRevoke, name); err != nil {
		return nil, err
	}

	for _, j := range jobs {
		if slices.Contains(pki.UserRoles, owner.Role) && j.Owner == owner.Name && !j.State.HasEnded() {
			held = append(held, j.ID)
		}
	}
	return held, nil
}

// knownCredentials returns the names that the cluster has a record of, sorted. The CA keeps no list of those that it has issued.
func (c *Client) knownCredentials(ctx context.Context) ([]string, error) {
	cluster, err := c.Cluster(ctx)
	if err != nil {
		return nil, err
	}
	machines, err := c.Machines(ctx)
	if err != nil {
		return nil, err
	}

	known := slices.Concat(cluster.Certificates, cluster.Revoked, []string{c.sender.Certificate.String()})
	for _, p := range cluster.Coordinators {
		known = append(known, pki.Name{Role: pki.Coordinator, Name: job.NodeID(p.ID).Name()}.String())
	}
	for id := range cluster.Tokens {
		known = append(known, api.TokenPrefix+id)
	}
	for _, m := range machines {
		known = append(known, pki.Name{Role: pki.Node, Name: m.Name}.String())
	}

	slices.Sort(known)
	return slices.Compact(known), nil
}

// RevokeToken stops further machines from joining with a token. Unless force is set, it must be a token of this cluster's CA.
func (c *Client) RevokeToken(ctx context.Context, token string, force bool) error {
	t, err := pki.ParseToken(token)
	if err != nil {
		return err
	}

	if !force && (c.user == nil || !t.IsFrom(c.user.Files().CA)) {
		return fmt.Errorf("%w: the token is from another certificate authority, for the coordinators %s",
			ErrUnknownCredential, strings.Join(t.Coordinators, ","))
	}
	return c.order(ctx, answerTimeout, api.VerbRevoke, api.TokenPrefix+t.ID)
}
