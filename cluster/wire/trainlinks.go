package wire

import (
	"context"

	"carillon/job"
	"carillon/train"
	"carillon/train/roster"
)

// TrainLinks adapts Links to the interface train.Links.
type TrainLinks struct{ *Links }

var _ train.Links = TrainLinks{}

// Form connects this node to all members of a roster.
func (l TrainLinks) Form(ctx context.Context, r roster.Roster, onBroken func(job.NodeID, error)) (train.Mesh, error) {
	peers := make([]Peer, len(r.Members))
	for i, m := range r.Members {
		peers[i] = Peer{ID: m.ID, Addr: m.Addr}
	}

	m, err := l.Links.Form(ctx, r.Number, peers, onBroken)
	if err != nil {
		return nil, err // Returning m would put a nil *Mesh into a non-nil interface.
	}
	return m, nil
}

// Request calls Links.Request for a member of a roster.
func (l TrainLinks) Request(ctx context.Context, to roster.Member, verb string, payload []byte) ([]byte, error) {
	return l.Links.Request(ctx, Peer{ID: to.ID, Addr: to.Addr}, verb, payload)
}
