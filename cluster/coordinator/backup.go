package coordinator

import (
	"context"
	"fmt"
	"time"

	"carillon/cluster/backup"
	"carillon/cluster/ledger"
)

const (
	// backupInterval is the shortest time between two backups.
	backupInterval = 500 * time.Millisecond
	// maxBackupAge is the longest time between two backups. Only important changes, such as a user's action, increase
	// the ledger's Revision and cause a prompt backup. Other changes wait for this periodic one.
	maxBackupAge = 10 * time.Minute
	// backupRetryDelay is how long to wait after a backup has failed.
	backupRetryDelay = 5 * time.Second
)

// keepBackup backs up the ledger while this coordinator leads, until ctx ends.
func (c *Coordinator) keepBackup(ctx context.Context) {
	var writtenRevision uint64
	var writtenAt time.Time

	delay := backupInterval
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(delay):
		}

		delay = backupInterval
		term := c.ledger.Term()
		state := c.ledger.State()
		isCurrent := state.Revision == writtenRevision && time.Since(writtenAt) < maxBackupAge
		if term == 0 || state.Revision == 0 || isCurrent {
			continue
		}

		began := time.Now()
		if err := c.writeBackup(ctx, term, state); err != nil {
			text := fmt.Sprintf("the ledger cannot be backed up: %v", err)
			previous := c.backupError.Swap(&text)
			if previous == nil && ctx.Err() == nil {
				c.log.Error(text)
			}
			delay = backupRetryDelay
			continue
		}

		c.backupError.Store(nil)
		writtenRevision = state.Revision
		writtenAt = time.Now()
		delay += min(time.Since(began), backupRetryDelay) // Wait longer after a slow backup, to leave the store time for others.
	}
}

// writeBackup stores a new backup, and removes this ledger's other backups. If this coordinator is no longer the
// leader, it removes nothing, because its successor may have written a newer backup.
func (c *Coordinator) writeBackup(ctx context.Context, term uint64, state ledger.State) error {
	older, err := backup.List(ctx, c.cfg.Store)
	if err != nil {
		return err
	}
	if err := backup.Write(ctx, c.cfg.Store, c.cfg.Identity, state); err != nil {
		return err
	}
	if !c.ledger.VerifyLeader(ctx, term) {
		return nil
	}

	var warning *string
	for _, key := range older {
		if !backup.Replaces(state, key) {
			// This backup belongs to a different ledger, which may be the real one: if the store was not mounted when the
			// coordinators started, they saw no backup and created an empty ledger. So keep it, and warn the user.
			warning = new(fmt.Sprintf("the store has a backup of another ledger, %s; recover that one, or delete it", key))
			continue
		}
		if err := c.cfg.Store.Remove(ctx, key); err != nil {
			return err
		}
	}

	previous := c.foreignBackup.Swap(warning)
	if previous == nil && warning != nil {
		c.log.Error(*warning)
	}
	return nil
}
