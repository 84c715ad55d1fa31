package coordinator

import (
	"context"
	"time"
)

// lingerInterval is how often a coordinator that was told to end looks whether machines are still connected.
const lingerInterval = 100 * time.Millisecond

// lingering returns a context that delays the shutdown. After parent has ended, it lasts until no machine is connected,
// but at most for Config.Linger. Machines that are shut down together with the coordinator need it to commit their
// last checkpoint. Calling stop ends the context without that delay.
func (c *Coordinator) lingering(parent context.Context) (ctx context.Context, stop func()) {
	if c.cfg.Linger == 0 {
		return parent, func() {}
	}

	ctx, cancel := context.WithCancel(context.WithoutCancel(parent))
	done := make(chan struct{})
	unregister := context.AfterFunc(parent, func() {
		defer close(done)
		defer cancel()
		c.awaitNoMachines(ctx)
	})

	return ctx, func() {
		cancel()
		isLingering := !unregister() // unregister fails once the function has started.
		if isLingering {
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
