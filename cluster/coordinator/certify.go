package coordinator

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"carillon/cluster/api"
	"carillon/cluster/leader"
	"carillon/cluster/ledger"
	"carillon/cluster/pki"
	"carillon/cluster/wire"
	"carillon/job"
)

// JoinRequest is what a machine sends to get a certificate if it has none that is valid. It
// needs a join token or its last certificate.
type JoinRequest struct {
	Token   string `json:"token,omitempty"`
	Cert    []byte `json:"cert,omitempty"` // the machine's last certificate, PEM
	Machine string `json:"machine"`        // the name that the machine asks for
	Request []byte `json:"request"`        // certificate signing request, DER
}

// join issues a certificate to a machine that has no valid one. Followers leave the request to the leader, because
// they may not know all revocations yet.
func (c *Coordinator) join(payload []byte) ([]byte, error) {
	var j JoinRequest
	if err := json.Unmarshal(payload, &j); err != nil {
		return nil, fmt.Errorf("join: %w", err)
	}

	if c.ledger.Term() == 0 {
		return nil, wire.ErrNotLeader
	}

	if len(j.Cert) > 0 {
		if err := c.cfg.Identity.CheckRenewal(j.Machine, j.Cert, j.Request); err != nil {
			return nil, err
		}
		return c.renewCertificate(j.Machine, j.Request)
	}

	t, err := c.checkToken(j.Token)
	if err != nil {
		return nil, err
	}

	answer, err := c.renewCertificate(j.Machine, j.Request)
	if err != nil {
		return nil, err
	}
	if err := c.redeem(t, j); err != nil {
		return nil, err
	}

	c.log.Info("a machine was certified", "machine", j.Machine, "token", t.ID)
	return answer, nil
}

func (c *Coordinator) checkToken(text string) (pki.Token, error) {
	t, err := c.cfg.Issuer.Check(text)
	if err != nil {
		return t, err
	}

	if slices.Contains(c.ledger.State().Revoked, api.TokenPrefix+t.ID) {
		return t, fmt.Errorf("%w: it is revoked; create another with carillon cluster ca token", pki.ErrToken)
	}
	return t, nil
}

// redeem counts a use of a token, if its uses are limited.
func (c *Coordinator) redeem(t pki.Token, j JoinRequest) error {
	if t.Uses == 0 {
		return nil
	}

	request := sha256.Sum256(append([]byte(j.Machine+" "), j.Request...))
	err := c.leader.Propose(ledger.Entry{
		Redeem: &ledger.Redeem{Token: t.ID, Machine: j.Machine, Request: hex.EncodeToString(request[:]), Uses: t.Uses},
	})
	if errors.Is(err, ledger.ErrVoid) {
		return fmt.Errorf("%w: %w", pki.ErrToken, err)
	}
	return err
}

// renewCertificate issues a machine's next certificate. The caller has authenticated the machine.
func (c *Coordinator) renewCertificate(machine string, request []byte) ([]byte, error) {
	if c.cfg.Identity.Revoked(c.cfg.Identity.Name()) {
		return nil, errors.New("this coordinator's certificate is revoked, so it cannot issue others")
	}
	if err := c.checkMachineName(machine); err != nil {
		return nil, err
	}

	bundle, err := c.cfg.Issuer.Certify(request, machine)
	if err != nil {
		return nil, err
	}
	return json.Marshal(bundle)
}

func (c *Coordinator) checkMachineName(machine string) error {
	n := pki.Name{Role: pki.Node, Name: machine}
	if slices.Contains(c.ledger.State().Revoked, n.String()) {
		return fmt.Errorf("%s is revoked; choose another name", n)
	}
	return pki.CheckName(machine)
}

// revoke answers VerbRevoke. It permanently revokes the certificates of "ROLE/NAME", or the join token "token/ID".
func (c *Coordinator) revoke(u leader.User, name string) error {
	if name == (pki.Name{Role: pki.Admin, Name: u.Name}).String() {
		return fmt.Errorf("%s is your own certificate; revoke it with that of another administrator", name)
	}
	if !strings.HasPrefix(name, api.TokenPrefix) {
		if _, err := pki.ParseName(name); err != nil {
			return err
		}
	}

	// A revoked coordinator can no longer vote, so it is removed first. The lock keeps a follower from joining again in between.
	// A leader only removes itself, and the client repeats the request at the next one.
	if coordinator, ok := strings.CutPrefix(name, string(pki.Coordinator)+"/"); ok {
		c.membershipMu.Lock()
		defer c.membershipMu.Unlock()

		for _, p := range c.ledger.Servers() {
			if job.NodeID(p.ID).Name() != coordinator {
				continue
			}
			if err := c.removeFor(u, p.ID); err != nil {
				return fmt.Errorf("%s is not revoked: %w", name, err)
			}
		}
	}
	return c.leader.ProposeFor(u, "revoke "+name, ledger.Entry{Revoke: &ledger.Revoke{Name: name}})
}

// applyRevocations makes this coordinator refuse the certificates that the ledger lists as revoked, and closes the
// connections that use them.
func (c *Coordinator) applyRevocations() {
	if c.cfg.Identity == nil {
		return
	}

	changed := c.cfg.Identity.AddRevoked(c.ledger.State().Revoked)
	if changed {
		c.hub.CloseRevoked()
		c.ledger.CloseRevoked()
	}
}
