package cli

import (
	"cmp"
	"log/slog"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"carillon/cluster/agent"
	"carillon/cluster/pki"
	"carillon/cluster/spot"
	"carillon/cluster/wire"
	"carillon/internal/diskcache"
	"carillon/run"
)

// nodeFlags are the flags of `carillon node`.
type nodeFlags struct {
	cert          certFlags
	name          string
	coordinators  string
	tokenFile     string
	cacheSize     string
	dir           string
	listen        string
	advertise     string
	devices       string
	spot          string
	backend       string
	offline       bool
	allowPrograms bool
	maxFailing    time.Duration
}

// Node returns the command `carillon node`, which is also a standalone program.
func Node() *cobra.Command {
	var f nodeFlags
	cmd := &cobra.Command{
		Use:   "node",
		Short: "Adds this machine to a cluster",
		Long: `It trains one job after another.

The machine needs a join token or a certificate, unless the whole cluster is on loopback. With
a token (carillon cluster ca token) it creates its own key and gets a certificate, which it keeps in
--dir and renews; later starts need no token. --tls names an existing certificate.

The machine leaves the cluster on SIGTERM, on Ctrl-C, on "carillon cluster nodes drain", and on its cloud's
preemption notice. The other nodes take over at the end of a step. If all
machines leave, they drop the step and save the one before. This process waits for that, however
long it takes; a second signal ends it at once.`,
		Example: `  carillon node --token-file token --devices cuda:0,1
  CARILLON_TOKEN=... carillon node
  carillon node --coordinators c1,c2,c3 --tls n1`,
		Args: arguments(0, 0, ""),
		RunE: func(cmd *cobra.Command, _ []string) error { return f.run(cmd) },
	}

	flags := cmd.Flags()
	flags.StringVar(&f.name, "name", "", "name of this machine (default: the certificate's, or the host's name)")
	flags.StringVar(&f.coordinators, "coordinators", os.Getenv("CARILLON_COORDINATORS"),
		"the coordinators: `host` or host:port, separated by commas (default: the token's, or $CARILLON_COORDINATORS)")
	flags.StringVar(&f.tokenFile, "token-file", "", "`file` with the join token (or $CARILLON_TOKEN)")
	f.cert.add(cmd)
	flags.StringVar(&f.dir, "dir", stateDir(), "directory for the certificate, data and base models")
	flags.StringVar(&f.cacheSize, "cache-size", agent.DefaultCacheSize,
		"`size` of the data and base models that --dir keeps between jobs, such as 50GB, or a percentage of its disk; 0 keeps nothing")
	flags.StringVar(&f.listen, "listen", "",
		"`host:port` for connections from other nodes; each further device takes the next port (default: port 7402 on all addresses; "+
			"on loopback any port); with none, a coordinator relays all gradients of this machine")
	flags.StringVar(&f.advertise, "advertise", "",
		"`host` at which other nodes reach this machine, or host:port if its port is mapped to another "+
			"(default: its address as the coordinators see it)")
	flags.StringVar(&f.devices, "devices", "all", "devices to offer: all, cpu, cpu:N (N processes), cuda:0,1, tpu or go")
	flags.StringVar(&f.backend, "backend", "", "compute backend for all devices, such as a plugin: cuda:FILE or tpu:FILE")
	flags.BoolVar(&f.offline, "offline", false, "do not download a compute backend")
	flags.DurationVar(&f.maxFailing, "max-failing", 0,
		"exit with an error after being unable to train for this `time`, such as 15m, so that the machine is replaced (default: never)")

	allowProgramsFlag(cmd, &f.allowPrograms, "the cluster's jobs")
	spotFlag(cmd, &f.spot)
	return cmd
}

func (f nodeFlags) run(cmd *cobra.Command) error {
	cfg, err := f.config(cmd)
	if err != nil {
		return err
	}

	ctx, leave := notifyLeave(cmd)
	return agent.Run(ctx, cfg, leave)
}

func (f nodeFlags) config(cmd *cobra.Command) (cfg agent.Config, err error) {
	if f.tokenFile != "" && !cmd.Flags().Changed("tls") {
		// The node gets its own certificate with the token. Ignore $CARILLON_TLS, which names a user's certificate.
		f.cert.dir = ""
	}
	id, err := f.cert.identity(cmd, pki.Node)
	if err != nil {
		return cfg, err
	}

	if cfg.Name, err = f.machineName(cmd, id); err != nil {
		return cfg, err
	}
	if cfg.Token, err = f.token(); err != nil {
		return cfg, err
	}

	// The addresses in a token take precedence over $CARILLON_COORDINATORS, which may name another cluster.
	addressesFromToken := cfg.Token != "" && !cmd.Flags().Changed("coordinators")
	if f.coordinators != "" && !addressesFromToken {
		if cfg.Coordinators, err = wire.HubURLs(f.coordinators); err != nil {
			return cfg, usage(cmd, "--coordinators: %v", err)
		}
	}

	cfg.TLS = f.cert.files()
	if cfg.Devices, err = agent.ParseDevices(f.devices); err != nil {
		return cfg, usage(cmd, "--%v", err)
	}
	if cfg.Cloud, err = spot.ParseCloud(f.spot); err != nil {
		return cfg, usage(cmd, "--spot: %v", err)
	}
	if cfg.CacheSize, err = diskcache.ParseSize(f.cacheSize, f.dir); err != nil {
		return cfg, usage(cmd, "--cache-size: %v", err)
	}

	for i := range cfg.Devices {
		cfg.Devices[i].Backend = cmp.Or(f.backend, cfg.Devices[i].Backend)
	}

	exe, err := os.Executable()
	if err != nil {
		return cfg, err
	}
	cfg.Command = []string{exe}

	cfg.Dir = f.dir
	cfg.Listen = f.listen
	cfg.Advertise = f.advertise
	cfg.AllowPrograms = f.allowPrograms
	cfg.Backend = run.Env{Offline: f.offline, OnEvent: newView(cmd.ErrOrStderr()).show}.BackendOptions(0)
	cfg.MaxFailing = f.maxFailing

	if _, _, err := wire.SplitAdvertised(f.advertise); err != nil {
		return cfg, usage(cmd, "--advertise: %v", err)
	}

	if f.listen == "none" {
		if f.advertise != "" {
			return cfg, usage(cmd, "--listen none accepts no connections: omit --advertise")
		}
		cfg.ViaHub = true
		cfg.Listen = ""
	}

	cfg.Output = cmd.ErrOrStderr()
	cfg.Log = slog.New(slog.NewTextHandler(cfg.Output, nil))
	return cfg, nil
}

// machineName returns the value of --name. Its default is the name in the certificate or, if id is nil, the host's name.
func (f nodeFlags) machineName(cmd *cobra.Command, id *pki.Identity) (name string, err error) {
	name = f.name
	if name == "" {
		if name, err = hostName(); err != nil {
			return "", err
		}
		if id != nil {
			name = id.Name().Name
		}
	}

	if id != nil && id.Name().Name != name {
		return "", usage(cmd, "--name is %s, and the certificate is for %s: expected the same name", name, id.Name())
	}
	if err := pki.CheckName(name); err != nil {
		return "", usage(cmd, "--name: %v", err)
	}
	return name, nil
}

// token reads the join token from a file or the environment. There is no flag for it,
// because other users can read a command line.
func (f nodeFlags) token() (string, error) {
	if f.tokenFile == "" {
		return os.Getenv("CARILLON_TOKEN"), nil
	}
	text, err := os.ReadFile(f.tokenFile)
	return strings.TrimSpace(string(text)), err
}
