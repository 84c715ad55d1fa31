package cli

import (
	"crypto/tls"
	"errors"
	"fmt"
	"math"
	"strconv"
	"sync/atomic"
	"syscall"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"carillon/run"
	"carillon/serve"
)

// serveFlags are the flags of `carillon serve`.
type serveFlags struct {
	envFlags
	config    serve.Config
	cluster   clusterFlags
	cert, key string
}

func serveCommand() *cobra.Command {
	var f serveFlags
	cmd := &cobra.Command{
		Use:   "serve MODEL...",
		Short: "Serves models and fine-tuning with OpenAI's API, and a web UI",
		Long: `Serves models with OpenAI's API, accepts fine-tuning jobs for them, and has a web UI for runs
and machines. A MODEL is a run, an adapter, a directory of runs, a model or a name on the Hugging Face Hub; NAME=MODEL
gives it another name. The base model of a run is served, too. Clients can query and fine-tune these
models and the results of their jobs, and no others. Adapters share one copy of their base.

Jobs run one after the other on this machine. With --coordinators they join a cluster's queue, in
the names of their API keys if --tls has the role server. They continue after a restart.

On loopback no setup is needed. Any other address needs --https-cert, --https-key and an API key
("carillon serve keys create").`,
		Example: `  carillon serve runs/mails runs/chats
  carillon serve HuggingFaceTB/SmolLM2-135M-Instruct --listen :8443 --https-cert cert.pem --https-key key.pem`,
		Args: arguments(1, unlimited, "MODEL"),
		RunE: func(cmd *cobra.Command, args []string) error { return f.run(cmd, args) },
	}

	flags := cmd.Flags()
	flags.StringVar(&f.config.Listen, "listen", "127.0.0.1:8000", "`address` to listen on")
	serverDirFlag(cmd, &f.config.Dir)
	flags.StringVar(&f.cert, "https-cert", "", "`file` with the server's certificate, in PEM")
	flags.StringVar(&f.key, "https-key", "", "`file` with that certificate's key")
	flags.IntVar(&f.config.MaxPromptTokens, "max-prompt-tokens", serve.DefaultMaxPromptTokens,
		"maximum prompt `length` in tokens; memory grows quadratically with it")
	flags.IntVar(&f.config.MaxNewTokens, "max-new-tokens", serve.DefaultMaxNewTokens, "maximum `length` of an answer, in tokens")
	flags.DurationVar(&f.config.RequestTimeout, "request-timeout", serve.DefaultRequestTimeout, "maximum `time` for a model's answer")
	flags.Var((*byteSize)(&f.config.JobMemory), "job-memory", "memory limit of a job, such as 16GB (default: 60% of the machine's)")
	flags.Var((*byteSize)(&f.config.JobDisk), "job-disk", "disk limit of a job (default: a quarter of the disk)")
	flags.Var((*byteSize)(&f.config.UploadDisk), "upload-disk", "disk limit of all uploaded files (default: a quarter of the disk)")
	flags.StringSliceVar(&f.config.AllowedOrigins, "allow-origin", nil, "`origin` of a web page that may use the API")
	flags.StringSliceVar(&f.config.AllowedHosts, "allow-host", nil,
		"host `name` besides localhost under which a server without keys answers")

	f.envFlags.add(cmd)
	allowProgramsFlag(cmd, &f.allowPrograms, "clients' jobs")
	f.cluster.add(cmd)
	cmd.Flags().Lookup("coordinators").Usage = "train in the cluster with these `hosts`, separated by commas ($CARILLON_COORDINATORS)"
	cmd.AddCommand(keysCommand())
	return cmd
}

// byteSize is the value of a flag that takes a size, such as 16GB.
type byteSize int64

// Set implements pflag.Value.
func (b *byteSize) Set(text string) error {
	n, err := humanize.ParseBytes(text)
	if err != nil || n == 0 || n > math.MaxInt64 {
		return errors.New("expected a size such as 16GB")
	}
	*b = byteSize(n)
	return nil
}

func (b *byteSize) String() string { return strconv.FormatInt(int64(*b), 10) }

// Type implements pflag.Value.
func (*byteSize) Type() string { return "size" }

func serverDirFlag(cmd *cobra.Command, dir *string) {
	cmd.Flags().StringVar(dir, "dir", serve.DefaultDir, "the server's `directory`, for uploads, jobs and keys")
}

func (f serveFlags) run(cmd *cobra.Command, args []string) (err error) {
	if n := f.config.MaxPromptTokens; n < 1 {
		return usage(cmd, "--max-prompt-tokens %d: expected a positive integer", n)
	}
	if n := f.config.MaxNewTokens; n < 1 {
		return usage(cmd, "--max-new-tokens %d: expected a positive integer", n)
	}
	if d := f.config.RequestTimeout; d <= 0 {
		return usage(cmd, "--request-timeout %v: expected a positive time, such as 10m", d)
	}

	for _, arg := range args {
		f.config.Models = append(f.config.Models, parseModel(arg))
	}
	if f.config.Certificate, err = f.certificate(cmd); err != nil {
		return err
	}

	if f.cluster.coordinators != "" {
		if f.config.Cluster, err = f.cluster.dial(cmd); err != nil {
			return err
		}
		defer f.config.Cluster.Close()
	}

	env, v := f.env(cmd)
	defer v.end()

	// Progress is shown during startup, but not for the requests of clients.
	var listening atomic.Bool
	env.OnEvent = func(e run.Event) {
		_, isProgress := e.(run.Progress)
		if !isProgress || !listening.Load() {
			v.show(e)
		}
	}

	s, err := serve.Listen(cmd.Context(), env, f.config)
	listening.Store(true)
	v.end()
	if errors.Is(err, syscall.EADDRINUSE) {
		return fmt.Errorf("--listen %s: %w", f.config.Listen, syscall.EADDRINUSE)
	}
	if err != nil {
		return err
	}

	fmt.Fprintf(cmd.OutOrStdout(), "the web UI is at %s, and the API at %[1]s/v1\n", s.URL())
	return s.Serve(cmd.Context())
}

func (f serveFlags) certificate(cmd *cobra.Command) (*tls.Certificate, error) {
	if f.cert == "" && f.key == "" {
		return nil, nil
	}
	if err := required(cmd, "https-cert", "https-key"); err != nil {
		return nil, err
	}

	c, err := tls.LoadX509KeyPair(f.cert, f.key)
	if err != nil {
		return nil, fmt.Errorf("--https-cert %s and --https-key %s: %w", f.cert, f.key, err)
	}
	return &c, nil
}
