package api

import (
	"fmt"
	"strings"
	"time"

	"carillon/cluster/ledger"
	"carillon/job"
)

// ClusterStatus describes the cluster, apart from its jobs.
type ClusterStatus struct {
	Store        string         `json:"store"` // address of the object store
	Leader       string         `json:"leader"`
	Coordinators []ledger.Peer  `json:"coordinators"`
	Nonvoters    []ledger.Peer  `json:"learners,omitempty"` // the coordinators that do not vote yet
	Silent       []ledger.Peer  `json:"silent,omitempty"`   // the coordinators that the leader has not heard from lately
	Refused      uint64         `json:"refused"`            // number of connections and messages that the leader refused
	Revoked      []string       `json:"revoked"`
	Tokens       map[string]int `json:"tokens"` // how often each join token was used, by token id
	Limits       ledger.Limits  `json:"limits"`

	// Certificates has the role/name of the users who have changed something, and of the machines that have used a limited token.
	Certificates []string `json:"certificates"`

	// Details is keyed by coordinator id. It omits the coordinators that the leader has not heard from.
	Details map[string]Details `json:"details"`
}

// CoordinatorID returns the id of the coordinator with this name or id.
func (s ClusterStatus) CoordinatorID(want string) (string, error) {
	var ids []string
	for _, p := range s.Coordinators {
		if p.ID == want || job.NodeID(p.ID).Name() == want {
			return p.ID, nil
		}
		ids = append(ids, p.ID)
	}
	return "", fmt.Errorf("there is no coordinator %s; available: %s", want, strings.Join(ids, ", "))
}

// Details describe a coordinator's installation. The coordinators decide nothing by them.
type Details struct {
	Program string    `json:"program"`                      // the version of the coordinator's program
	Expires time.Time `json:"certificate_expires,omitzero"` // zero without a certificate
	Leaving bool      `json:"leaving,omitempty"`            // its host is about to shut down
}
