package client

import (
	"context"
	"slices"
	"time"

	"carillon/cluster/coordinator"
	"carillon/cluster/leader"
)

// Machines lists the machines, by name.
func (c *Client) Machines(ctx context.Context) ([]leader.Machine, error) {
	all := []leader.Machine{}
	for after := ""; ; after = all[len(all)-1].Name {
		page, err := ask[[]leader.Machine](ctx, c, answerTimeout, coordinator.VerbMachines, leader.MachinesRequest{After: after})
		if err != nil || len(page) == 0 {
			return all, err
		}
		all = append(all, page...)
	}
}

// Drain tells a machine to leave, and returns when it has. Saving a large state takes minutes, so it has no time limit.
func (c *Client) Drain(ctx context.Context, name string) error {
	if err := c.order(ctx, answerTimeout, coordinator.VerbDrain, name); err != nil {
		return err
	}
	for lastListed := time.Now(); ; {
		all, err := c.Machines(ctx)
		listed := slices.DeleteFunc(all, func(m leader.Machine) bool { return m.Name != name })
		switch {
		case err != nil:
			return err
		case slices.ContainsFunc(listed, isPresent):
			lastListed = time.Now()
		case len(listed) > 0 || time.Since(lastListed) > 2*leader.DefaultHeartbeatTimeout: // a new leader's list is empty at first
			return nil
		}
		_ = c.order(ctx, answerTimeout, coordinator.VerbDrain, name) // again, for a new leader; an error may mean that it has just left
		select {
		case <-time.After(200 * time.Millisecond):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func isPresent(m leader.Machine) bool {
	return m.State != leader.StateLeft && m.State != leader.StateLost
}
