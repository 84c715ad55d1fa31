package coordinator

import (
	"context"
	"time"
)

// lingerInterval is how often a coordinator that was told to end looks whether machines are still connected.
const lingerInterval = 100 * time.Millisecond

// lingering returns a context that outlasts asked until no machine is connected, but at most by Config.Linger.
// Machines that were told to leave at the same moment need a leader to save. stop ends the context at once.
func (c *Coordinator) lingering(asked context.Context) (ctx context.Context, stop func()) {
	if c.cfg.Linger == 0 {
		return asked, func() {}
	}

	ctx, cancel := context.WithCancel(context.WithoutCancel(asked))
	done := make(chan struct{})
	unregister := context.AfterFunc(asked, func() {
		defer close(done)
		defer cancel()
		c.awaitNoMachines(ctx)
	})

	return ctx, func() {
		cancel()
		if !unregister() {
			<-done
		}
	}
}

func (c *Coordinator) awaitNoMachines(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.Linger)
	defer cancel()

	for ctx.Err() == nil && len(c.hub.Nodes()) > 0 {
		select {
		case <-time.After(lingerInterval):
		case <-ctx.Done():
		}
	}
}
