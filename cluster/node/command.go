package node

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"io"
	"log/slog"
	"os"
	"runtime"
	"runtime/debug"
	"strconv"
	"strings"

	"carillon/backend"
	"carillon/cluster/pki"
	"carillon/internal/subprocess"
	"carillon/job"
)

// AllowProgramsFlag names the flag that lets a node run a job's grader programs.
const AllowProgramsFlag = "allow-grader-programs"

// Verb is the subcommand that starts a node's process.
const Verb = "trainer"

// Args returns the subcommand and the flags that start a node with this configuration, for Command. The node opens
// the backend that its parent has chosen and tested. certs are the files of cfg.Identity, if there is one.
func (cfg Config) Args(choice backend.Choice, certs pki.Files) []string {
	args := []string{Verb}
	set := func(name, value string) {
		if value != "" {
			args = append(args, "--"+name, value)
		}
	}
	enable := func(name string, on bool) {
		if on {
			args = append(args, "--"+name)
		}
	}

	set("job", string(cfg.Job))
	set("name", cfg.Name)
	set("coordinators", strings.Join(cfg.Coordinators, ","))
	set("listen", cfg.Listen)
	set("advertise", cfg.Advertise)
	enable("hub", cfg.ViaHub)

	if cfg.Identity != nil {
		set("tls-ca", certs.CA)
		set("tls-cert", certs.Cert)
		set("tls-key", certs.Key)
		set("revoked", strings.Join(cfg.Identity.RevokedNames(), ","))
	}

	set("cache", cfg.Cache)
	set("weights", cfg.Weights)
	set("local-nodes", strconv.Itoa(cfg.LocalNodes))
	enable(AllowProgramsFlag, cfg.AllowPrograms)

	for _, d := range cfg.Drills {
		if d.Target != job.DrillCoordinator {
			set("drill", d.String())
		}
	}
	return append(args, choice.Flags()...)
}

// LeaveRequest asks a node to leave, if its parent writes it to its standard input. A signal is not reliable, because a device's library
// may install its own handler.
const LeaveRequest = "leave\n"

// leaveWriter calls a function for any input.
type leaveWriter func()

func (leave leaveWriter) Write(p []byte) (int, error) {
	leave()
	return len(p), nil
}

// Command runs a node with the given flags until the job has ended. It also returns when stdin closes, which means
// that the parent process has died. When ctx ends, or at a LeaveRequest, the node leaves the job gracefully. It logs to
// stderr.
func Command(ctx context.Context, args []string, stdin io.Reader, stderr io.Writer) error {
	cfg := Config{Log: slog.New(slog.NewTextHandler(stderr, nil))}
	flags := flag.NewFlagSet("node", flag.ContinueOnError)
	flags.SetOutput(stderr)

	flags.StringVar((*string)(&cfg.Job), "job", "", "id of the job")
	flags.StringVar(&cfg.Name, "name", "", "name of this node, unique in the job")
	coordinators := flags.String("coordinators", "", "addresses of the coordinators, separated by commas")
	flags.StringVar(&cfg.Listen, "listen", "", "host:port for other nodes (default: any free port of 127.0.0.1)")
	flags.StringVar(&cfg.Advertise, "advertise", "", "host or host:port at which other nodes reach this one")
	flags.BoolVar(&cfg.ViaHub, "hub", false, "accept no connections: other nodes reach this one through a coordinator")

	var certs pki.Files
	flags.StringVar(&certs.CA, "tls-ca", "", "certificates of the authorities to trust (default: none, only for 127.0.0.1)")
	flags.StringVar(&certs.Cert, "tls-cert", "", "this machine's certificate")
	flags.StringVar(&certs.Key, "tls-key", "", "private key of --tls-cert")
	revoked := flags.String("revoked", "", "names of revoked certificates (role/name), separated by commas")

	flags.StringVar(&cfg.Cache, "cache", "", "directory for datasets and models downloaded from the store")
	flags.StringVar(&cfg.Weights, "weights", "",
		"directory for base weights that all nodes of this machine share, on the CPU (default: each has its own copy)")
	flags.IntVar(&cfg.LocalNodes, "local-nodes", 1, "number of nodes that share this machine's memory")
	flags.BoolVar(&cfg.AllowPrograms, AllowProgramsFlag, false, "run the scripts that a job names as graders")

	flags.StringVar(&cfg.Backend.Name, "backend", backend.Auto,
		"compute backend: auto, cuda, tpu, cpu (XLA) or go; cuda:FILE and tpu:FILE name a plugin")
	flags.IntVar(&cfg.Backend.Threads, "threads", 0, "cores for XLA on the CPU, unless the recipe has cpu_threads (default: all)")
	flags.Var((*backend.DeviceList)(&cfg.Backend.Devices), "use-devices", "the numbers of the devices to use (default: all)")
	flags.Int64Var(&cfg.Backend.Memory, "device-memory", 0, "bytes of the device's memory to use (default: all)")
	flags.StringVar(&cfg.Backend.CacheDir, "plugins", "", "directory for the backend's plugins")
	flags.BoolVar(&cfg.Backend.Offline, "offline", false, "never download a plugin")
	flags.BoolVar(&cfg.Backend.Tried, "tried", false, "the parent process has tested the device already")
	flags.IntVar((*int)(&cfg.Backend.FlashKernels), "flash-kernels", 0, "the kernels of flash attention that have passed that test")
	flags.StringVar(&cfg.Backend.FlashFailure, "flash-failure", "", "why another one has failed it")

	flags.Func("drill", "a drill for this node; may be repeated", func(s string) error {
		d, err := job.ParseDrills(s)
		cfg.Drills = append(cfg.Drills, d...)
		return err
	})

	if err := flags.Parse(args); err != nil {
		return err
	}
	if err := subprocess.RequireFlags(flags, "job", "name", "coordinators", "cache"); err != nil {
		return err
	}

	cfg.Coordinators = strings.Split(*coordinators, ",")
	if certs.CA != "" {
		id, err := pki.Load(certs)
		if err != nil {
			return err
		}
		id.AddRevoked(strings.FieldsFunc(*revoked, func(r rune) bool { return r == ',' }))
		cfg.Identity = id
	}

	cfg.Backend.Log = cfg.Log
	cfg.Backend.RequireXLA = true
	cfg.Backend.Preallocate = true
	cfg.Backend.Threads = cmp.Or(cfg.Backend.Threads, backend.ShareOfCores(1))

	// Each lane occupies one of the GOMAXPROCS slots while it is in XLA, so add a slot for the heartbeats.
	runtime.GOMAXPROCS(runtime.GOMAXPROCS(0) + 1)

	if exe, err := os.Executable(); err == nil {
		cfg.Backend.Prober = []string{exe, "probe"}
	}

	// The caller cancels ctx at the first signal, which makes the node leave. A second one does not force an exit. To end the node
	// at once, the parent kills it.
	ctx, askToLeave := context.WithCancel(ctx)
	defer askToLeave()

	leave := make(chan string, 1)
	cfg.Leave = leave
	stopNotifying := context.AfterFunc(ctx, func() { leave <- "asked" })
	defer stopNotifying()

	// A leaving node keeps working, so it runs with a context that ends only when stdin closes.
	runCtx, stop := subprocess.Context(context.WithoutCancel(ctx), io.TeeReader(stdin, leaveWriter(askToLeave)))
	defer stop()

	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(GCPercent(0)) // This is adjusted once the number of parameters is known.
		go collectEverySecond(runCtx)
	}

	err := Run(runCtx, cfg)
	if errors.Is(err, ErrBusy) {
		os.Exit(0) // The node has left the job. Only exiting ends what is still running, such as a compilation.
	}
	if errors.Is(err, ErrRestart) {
		subprocess.PrintError(stderr, err)
		os.Exit(RestartStatus)
	}
	if errors.Is(err, ErrLeft) {
		return nil
	}
	return err
}
