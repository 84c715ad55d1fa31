package node

import (
	"cmp"
	"context"
	"errors"

	"carillon/cluster/pki"
	"carillon/cluster/wire"
	"carillon/internal/errcode"
	"carillon/job"
)

// Run connects with other nodes and the coordinators, and calls Serve.
func Run(ctx context.Context, cfg Config) error {
	id := job.NewNodeID(cfg.Name)
	log := cfg.Log.With(job.LogNode, id)
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	linksCfg := wire.Config{
		Job:          cfg.Job,
		Self:         id,
		Listen:       cmp.Or(cfg.Listen, "127.0.0.1:0"),
		Advertise:    cfg.Advertise,
		Coordinators: cfg.Coordinators,
		Identity:     cfg.Identity,
		Log:          log,
	}
	if cfg.ViaHub {
		linksCfg.Hubs = cfg.Coordinators
		linksCfg.OnHubLost = cancel
	}

	controlCfg := wire.ControlConfig{Coordinators: cfg.Coordinators, Job: cfg.Job, Self: id, Log: log}
	if cfg.Identity != nil {
		controlCfg.TLS = cfg.Identity.ClientTLS(pki.Coordinator)
	}

	conns, err := connect(ctx, linksCfg, controlCfg, cfg.Leave)
	if err != nil {
		return err
	}
	defer conns.close()

	return Serve(ctx, cfg, Env{
		ID:        id,
		Links:     wire.TrainLinks{Links: conns.links},
		Control:   conns.control,
		OpenStore: openStore,
		Compile:   compiler{Config: cfg, log: log}.compile,
		Kill:      killSelf,
	})
}

// connections holds a node's connections to other nodes and to the coordinators.
type connections struct {
	links   *wire.Links
	control *wire.Control
}

// connect opens the connections. It gives up at once when ctx ends or a message arrives on the leave channel. No
// other process knows this node yet, so it need not announce that it is leaving.
func connect(ctx context.Context, lc wire.Config, cc wire.ControlConfig, leave <-chan string) (*connections, error) {
	var c *connections
	var err error
	done := make(chan struct{})
	go func() {
		defer close(done)
		c, err = dial(lc, cc)
	}()

	// dial cannot be interrupted, so abandoned connections are closed once it returns.
	closeLater := func() {
		<-done
		c.close()
	}

	select {
	case <-done:
		return c, errcode.Wrap(errcode.MachineFault, err)
	case <-ctx.Done():
		go closeLater()
		return nil, context.Cause(ctx)
	case why := <-leave:
		lc.Log.Info("leaving", "why", why)
		go closeLater()
		return nil, errors.Join(ErrLeft, ErrBusy)
	}
}

func dial(lc wire.Config, cc wire.ControlConfig) (*connections, error) {
	links, err := wire.Open(lc)
	if err != nil {
		return nil, err
	}

	control, err := wire.Dial(cc)
	if err != nil {
		links.Close()
		return nil, err
	}
	return &connections{links: links, control: control}, nil
}

// close closes the connections; c may be nil.
func (c *connections) close() {
	if c != nil {
		c.control.Close()
		c.links.Close()
	}
}
