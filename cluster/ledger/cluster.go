package ledger

import (
	"fmt"
	"slices"
)

// This file applies the log entries that concern the whole cluster instead of one job.

// Redeem says that a machine used a join token.
type Redeem struct {
	Token   string `json:"token"` // the token's id
	Machine string `json:"machine"`
	Request string `json:"request"` // SHA-256 of the machine's name and signing request; a repeated request is not counted
	Uses    int    `json:"uses"`    // how many machines may use the token
}

// Revoke says that the certificates of a name are refused permanently.
type Revoke struct {
	Name string `json:"name"` // role/name
}

// UsedToken records the uses of a join token. It is kept even after the token has expired. If expired tokens were
// deleted, a leader whose clock is ahead could delete one that is still valid, and its uses would count from 0 again.
type UsedToken struct {
	Machines []string `json:"machines"`
	Requests []string `json:"requests"`
}

// applyEntry applies an entry about the cluster, and passes any other to applyToJob. A used join token and a repeated
// revocation are left out of the audit log.
func (s *State) applyEntry(e Entry) error {
	switch {
	case e.Redeem != nil:
		return s.redeem(*e.Redeem)
	case e.Note != nil:
		s.expireStrikes()
	case e.Revoke != nil:
		if slices.Contains(s.Revoked, e.Revoke.Name) {
			return nil
		}
		s.revoke(*e.Revoke)
	case e.Inventory != nil:
		s.changeInventory(*e.Inventory)
	case e.Strike != nil:
		s.addStrike(e)
	case e.Clear != nil:
		s.removeStrikes(func(strike Strike) bool { return strike.Machine == e.Clear.Machine })
	case e.Limits != nil:
		s.changeLimits(*e.Limits)
	default:
		return s.applyToJob(e)
	}

	s.audit(e)
	return nil
}

// redeem counts a use of a token.
func (s *State) redeem(r Redeem) error {
	used := s.Tokens[r.Token]
	if slices.Contains(used.Requests, r.Request) {
		return nil
	}
	if len(used.Machines) >= r.Uses {
		return fmt.Errorf("the token was used by %d machines (%v), its maximum: %w", len(used.Machines), used.Machines, ErrVoid)
	}

	tokens := copyOf(s.Tokens)
	tokens[r.Token] = UsedToken{
		Machines: append(slices.Clip(used.Machines), r.Machine),
		Requests: append(slices.Clip(used.Requests), r.Request),
	}
	s.Tokens = tokens
	return nil
}
