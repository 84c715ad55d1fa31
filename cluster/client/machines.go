package client

import (
	"context"
	"slices"
	"time"

	"carillon/cluster/api"
	"carillon/internal/timeouts"
)

// Machines lists the machines, sorted by name.
func (c *Client) Machines(ctx context.Context) ([]api.Machine, error) {
	all := []api.Machine{}
	after := ""
	for {
		page, err := ask[[]api.Machine](ctx, c, answerTimeout, api.VerbMachines, api.MachinesRequest{After: after})
		if err != nil {
			return all, err
		}
		if len(page) == 0 {
			return all, nil
		}

		all = append(all, page...)
		after = page[len(page)-1].Name
	}
}

// Clear ends a machine's quarantine, and forgets its failures.
func (c *Client) Clear(ctx context.Context, name string) error {
	return c.order(ctx, answerTimeout, api.VerbClear, name)
}

// AwaitMachines waits until n machines have opened their devices, or have failed to, or until ctx ends.
func (c *Client) AwaitMachines(ctx context.Context, n int) {
	isOpening := func(m api.Machine) bool { return m.Kind == "" && m.Error == "" }
	for tick := time.Tick(200 * time.Millisecond); ctx.Err() == nil; <-tick {
		all, _ := c.Machines(ctx) // There may be no leader yet.
		if len(slices.DeleteFunc(all, isOpening)) >= n {
			return
		}
	}
}

// listTimeout is how long a new leader may take to hear from all machines.
const listTimeout = timeouts.Network

// Drain tells a machine to leave, and waits until it has left. There is no time limit, because saving a large state
// takes minutes.
func (c *Client) Drain(ctx context.Context, name string) error {
	if err := c.order(ctx, answerTimeout, api.VerbDrain, name); err != nil {
		return err
	}

	lastListed := time.Now()
	for {
		all, err := c.Machines(ctx)
		if err != nil {
			return err
		}

		listed := slices.DeleteFunc(all, func(m api.Machine) bool { return m.Name != name })
		switch {
		case slices.ContainsFunc(listed, isPresent):
			lastListed = time.Now()
		case len(listed) > 0 || time.Since(lastListed) > listTimeout:
			// The machine is listed as left or lost, or has been missing from the list for a while. A brief absence
			// proves nothing, because a newly elected leader's list is empty at first.
			return nil
		}

		// The leader keeps the drain request only in memory, so repeat it in case there is a new leader. Ignore an
		// error, which may just mean that the machine has left since it was listed.
		_ = c.order(ctx, answerTimeout, api.VerbDrain, name)
		select {
		case <-time.After(200 * time.Millisecond):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func isPresent(m api.Machine) bool {
	return m.State != api.StateLeft && m.State != api.StateLost
}
