package coordinator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"carillon/cluster/backup"
	"carillon/cluster/ledger"
	"carillon/cluster/pki"
	"carillon/internal/durable"
	"carillon/job"
	"carillon/objstore"
)

// This file recovers a ledger after a majority of the coordinators has lost it (docs/cluster/recovery.md). An
// administrator's command calls Recover, which writes a copy of the state to recovered.json in one coordinator's
// directory. At its next start, that coordinator becomes the only voter of a new ledger, which the others join.

// Source is a copy of the ledger from which it can be recovered.
type Source struct {
	backup.Backup        // the state; its Time is zero if it comes from the coordinator's own directory
	Where         string // a directory, or an object key in the store
}

// FindSources returns the copies of the ledger in a coordinator's directory and in the store, the newest first.
// refused has an error for each copy that cannot be used. store may be nil, and id is nil in a cluster without
// certificates.
func FindSources(ctx context.Context, dir string, store objstore.Store, id *pki.Identity) (found []Source, refused []error) {
	if path := ledgerDir(dir); ledger.HasState(path) {
		state, err := ledger.ReadState(path)
		if err != nil {
			refused = append(refused, fmt.Errorf("%s: %w", path, err))
		} else {
			found = append(found, Source{State: state, Where: path})
		}
	}
	if store == nil {
		return found, refused
	}

	keys, err := backup.List(ctx, store)
	if err != nil {
		refused = append(refused, err)
	}
	for _, key := range keys {
		b, err := backup.Read(ctx, store, id, key)
		if err != nil {
			refused = append(refused, err)
			continue
		}
		found = append(found, Source{Backup: b, Where: key})
	}

	// Refuse a backup if any copy of the ledger lists its signer as revoked.
	var revoked []string
	for _, s := range found {
		revoked = append(revoked, s.State.Revoked...)
	}
	isRevoked := func(s Source) bool { return slices.Contains(revoked, s.Signer.String()) }
	for _, s := range found {
		if isRevoked(s) {
			refused = append(refused, fmt.Errorf("%s: its signer, %s, is revoked", s.Where, s.Signer))
		}
	}
	found = slices.DeleteFunc(found, isRevoked)

	slices.SortStableFunc(found, func(a, b Source) int {
		return cmp.Or(b.State.Clock.Compare(a.State.Clock), cmp.Compare(b.State.Revision, a.State.Revision))
	})
	return found, refused
}

// Recover writes state to a coordinator's directory. That coordinator exits if it is running, and creates a new ledger
// from the state at its next start. sources lists the copies of the old ledger. Those in the store are removed once
// the new ledger has been backed up.
func Recover(dir string, state ledger.State, sources []Source) error {
	if _, err := os.Stat(filepath.Join(dir, idFile)); err != nil {
		return fmt.Errorf("no coordinator has been started with the directory %s: %w", dir, err)
	}

	state = state.Recovered()
	state.Superseded = nil
	for _, s := range sources {
		state.Superseded = append(state.Superseded, s.Where)
	}

	if err := state.Apply(ledger.Entry{Time: time.Now().UTC(), Action: "recover the ledger", Note: &struct{}{}}); err != nil {
		return err
	}
	data, err := state.Encode()
	if err != nil {
		return err
	}

	// The file is readable by all, because the administrator and the coordinator may run as different users.
	return durable.WriteFile(recoveryPath(dir), data, 0o644)
}

func recoveryPath(dir string) string { return filepath.Join(dir, "recovered.json") }

// errRecovering makes a running coordinator exit, because a recovery takes effect only at its next start.
var errRecovering = errors.New("an administrator has recovered the ledger; start this coordinator again")

func isRecovering(dir string) bool {
	_, err := os.Stat(recoveryPath(dir))
	return err == nil
}

// hasLedger reports whether the coordinator of a directory has been a part of a cluster.
func hasLedger(dir string) bool { return ledger.HasState(ledgerDir(dir)) || isRecovering(dir) }

// beginRecovery returns the state that Recover has written, and moves the old ledger and ID file to a subdirectory.
func (c *Coordinator) beginRecovery(ctx context.Context) (*ledger.State, error) {
	path := recoveryPath(c.cfg.Dir)
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	state, err := ledger.DecodeState(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}

	if err := c.awaitEmptyMajority(ctx); err != nil {
		return nil, err
	}

	aside := filepath.Join(c.cfg.Dir, "before-"+time.Now().UTC().Format("20060102T150405.000"))
	if err := durable.MkdirAll(aside, 0o700); err != nil {
		return nil, err
	}
	for _, old := range []string{ledgerDir(c.cfg.Dir), filepath.Join(c.cfg.Dir, idFile)} {
		err := durable.Rename(old, filepath.Join(aside, filepath.Base(old)))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}

	c.log.Warn("recovering the ledger", "jobs", len(state.Jobs), "revoked", len(state.Revoked), "old files", aside)
	return &state, nil
}

// awaitEmptyMajority waits until this coordinator and the coordinators with empty directories form a majority. That
// rules out a split brain: any unreachable coordinators that still have the old ledger are too few to elect a leader.
func (c *Coordinator) awaitEmptyMajority(ctx context.Context) error {
	others, err := c.dialCoordinators(c.cfg.Cluster.Join...)
	if err != nil {
		return err
	}
	defer others.Close()

	for attempt := 0; ; attempt++ {
		peers := c.discoverPeers(ctx, others) // The result lacks this coordinator, which does not answer yet.
		for _, p := range peers {
			if p.HasLedger {
				err := fmt.Errorf("the recovery is cancelled, because coordinator %s still has a ledger, and there must not be two; "+
					"empty its directory, and recover again", job.NodeID(p.ID).Name())
				return errors.Join(err, os.Remove(recoveryPath(c.cfg.Dir)))
			}
		}
		formsMajority := 2*(len(peers)+1) > len(c.cfg.Cluster.Join)
		if formsMajority {
			return nil
		}

		if attempt == 0 {
			c.log.Warn("the recovery waits for the other coordinators; start them with empty directories")
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(discoverInterval):
		}
	}
}

// endRecovery removes recovered.json. Call it once the new ledger has stored the recovered state.
func (c *Coordinator) endRecovery() error {
	if err := os.Remove(recoveryPath(c.cfg.Dir)); err != nil {
		return err
	}
	return durable.Sync(c.cfg.Dir)
}

// checkNoBackup is called before a new, empty ledger is created. If a permanent cluster's store has a backup, the
// cluster is not new but has lost its ledger. That is an error, because starting empty would forget all its jobs.
func (c *Coordinator) checkNoBackup(ctx context.Context) error {
	if !c.cfg.Permanent {
		return nil
	}

	keys, err := backup.List(ctx, c.cfg.Store)
	if err != nil {
		return fmt.Errorf("look for a backup of the ledger: %w", err)
	}
	if len(keys) > 0 {
		return errors.New("no coordinator has a ledger, but the store has a backup of one; " +
			"run carillon cluster coordinators recover on one coordinator's machine")
	}
	return nil
}
