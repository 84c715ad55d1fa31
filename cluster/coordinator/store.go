package coordinator

import (
	"context"
	"fmt"

	"carillon/objstore"
	"carillon/objstore/open"
)

// OpenStore opens cfg.StoreAddr, and checks that it can hold checkpoints. For a coordinator that is restarting with an
// existing ledger, both are put off until the store is first used. Otherwise an outage of the store would keep the
// coordinator from starting, and the others may need its vote.
func OpenStore(ctx context.Context, cfg Config) (objstore.Store, error) {
	openChecked := func(ctx context.Context) (objstore.Store, error) {
		store, err := open.Store(ctx, cfg.StoreAddr)
		if err != nil {
			return nil, err
		}
		if err := objstore.Broken(objstore.Probe(ctx, store)); err != nil {
			return nil, fmt.Errorf("the store %s cannot hold checkpoints (see carillon store check): %w", cfg.StoreAddr, err)
		}
		return store, nil
	}

	if hasLedger(cfg.Dir) {
		return objstore.Lazy(openChecked), nil
	}
	return openChecked(ctx)
}
