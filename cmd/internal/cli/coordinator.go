package cli

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"

	"github.com/spf13/cobra"

	"carillon/cluster/coordinator"
	"carillon/cluster/pki"
	"carillon/cluster/wire"
	"carillon/objstore"
	"carillon/objstore/open"
)

// coordinatorFlags are the flags of `carillon coordinator`.
type coordinatorFlags struct {
	cert      certFlags
	name      string
	listen    string
	advertise string
	join      string
	dir       string
	store     string
	metrics   string
}

// Coordinator returns the command `carillon coordinator`, which is also a standalone program.
func Coordinator() *cobra.Command {
	var f coordinatorFlags
	cmd := &cobra.Command{
		Use:   "coordinator",
		Short: "Runs a coordinator of a cluster",
		Long: `Runs a coordinator. The coordinators of a cluster elect a leader, which queues the jobs,
decides which nodes train, completes the checkpoints, and issues certificates to nodes. Start
three of them on non-spot machines, each with the same --coordinators; they begin once all are up.

If one of three fails, the others continue. If two fail, the running job continues, but no
node can join and no checkpoint is saved until one is back. Restart a coordinator with the
same --dir. With an empty --dir it joins as a replacement for the old one of that name. If a
majority has lost its --dir, see carillon cluster coordinators recover.

Nodes, users and other coordinators connect to the port of --listen; the next port is for
coordinators only. Except on loopback a certificate is needed (carillon cluster ca issue).`,
		Example: `  carillon coordinator --name c1 --coordinators c1,c2,c3 --tls c1 --store s3://bucket/team --dir /var/lib/carillon`,
		Args:    arguments(0, 0, ""),
		RunE:    func(cmd *cobra.Command, _ []string) error { return f.run(cmd) },
	}

	flags := cmd.Flags()
	flags.StringVar(&f.name, "name", "", "name of this coordinator (default: the host's name)")
	flags.StringVar(&f.listen, "listen", fmt.Sprintf(":%d", wire.HubPort), "`host:port` to listen on; the next port is used, too")
	flags.StringVar(&f.advertise, "advertise", "",
		"`host` at which others reach this coordinator, or host:port if its two ports are mapped to that one and the next "+
			"(default: its address as the others see it)")
	flags.StringVar(&f.join, "coordinators", "", "the first coordinators, this one included: `host` or host:port, separated by commas")
	flags.StringVar(&f.dir, "dir", "", "`directory` for the ledger and the metrics of this coordinator; do not share it")
	flags.StringVar(&f.store, "store", "", "`address` of the object store: s3://BUCKET/PREFIX, or a directory that all machines share")
	flags.StringVar(&f.metrics, "metrics", "", "`host:port` for /metrics, /healthz and /readyz, over plain HTTP (default: none)")

	f.cert.add(cmd)
	return cmd
}

func (f coordinatorFlags) run(cmd *cobra.Command) error {
	if err := required(cmd, "coordinators", "dir", "store"); err != nil {
		return err
	}
	cfg, err := f.config(cmd)
	if err != nil {
		return err
	}

	ctx, leave := notifyLeave(cmd)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	go func() {
		select {
		case reason := <-leave:
			cfg.Log.Info("leaving", "why", reason)
			cancel()
		case <-ctx.Done():
		}
	}()

	return f.serve(ctx, cfg)
}

// serve opens the store and runs the coordinator.
func (f coordinatorFlags) serve(ctx context.Context, cfg coordinator.Config) (err error) {
	gauges := coordinator.NewGauges()
	if err := f.serveMetrics(ctx, gauges, cfg.Log); err != nil {
		return err
	}

	store, err := coordinator.OpenStore(ctx, cfg)
	if err != nil {
		return err
	}
	cfg.Store = objstore.Instrument(store, gauges.Count)

	c, err := coordinator.Open(ctx, cfg)
	if err != nil {
		return err
	}
	gauges.Register(c)

	err = c.Run(ctx)
	if errors.Is(err, context.Canceled) {
		return nil
	}
	return err
}

// serveMetrics serves /metrics, /healthz and /readyz in the background, if --metrics is set.
func (f coordinatorFlags) serveMetrics(ctx context.Context, g *coordinator.Gauges, log *slog.Logger) error {
	if f.metrics == "" {
		return nil
	}

	l, err := net.Listen("tcp", f.metrics)
	if err != nil {
		return fmt.Errorf("--metrics: %w", err)
	}

	// Serve returns when ctx ends.
	go func() {
		if err := g.Serve(ctx, l); err != nil {
			log.Error("serve metrics", "error", err)
		}
	}()
	return nil
}

func (f coordinatorFlags) config(cmd *cobra.Command) (cfg coordinator.Config, err error) {
	cluster := &coordinator.ClusterConfig{Name: f.name, Listen: f.listen, Advertise: f.advertise}
	if cluster.Name == "" {
		if cluster.Name, err = hostName(); err != nil {
			return cfg, err
		}
	}
	if err := pki.CheckName(cluster.Name); err != nil {
		return cfg, usage(cmd, "--name: %v", err)
	}

	if _, _, err := wire.SplitAdvertised(f.advertise); err != nil {
		return cfg, usage(cmd, "--advertise: %v", err)
	}
	if cluster.Join, err = wire.HubURLs(f.join); err != nil {
		return cfg, usage(cmd, "--coordinators: %v", err)
	}
	if n := len(cluster.Join); n%2 == 0 || n > 5 {
		return cfg, usage(cmd, "--coordinators names %d coordinators: expected 1, 3 or 5", n)
	}

	cfg = coordinator.Config{
		Cluster:   cluster,
		Permanent: true,
		Dir:       f.dir,
		OutputDir: filepath.Join(f.dir, "jobs"),
		Log:       slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), nil)),
	}

	if cfg.StoreAddr, err = open.Absolute(f.store); err != nil {
		return cfg, err
	}

	if cfg.Identity, err = f.cert.identity(cmd, pki.Coordinator); err != nil {
		return cfg, err
	}
	if cfg.Identity != nil && f.cert.dir != "" {
		if cfg.Issuer, err = pki.OpenIssuer(f.cert.dir); err != nil {
			return cfg, err
		}
	}

	return cfg, nil
}
