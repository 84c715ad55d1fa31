package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"carillon"
	"carillon/cluster/bundle"
	"carillon/cluster/client"
	"carillon/cluster/pki"
	"carillon/internal/shell"
	"carillon/job"
	"carillon/run"
)

// certFlags choose this process's certificate.
type certFlags struct {
	dir string
}

func (f *certFlags) add(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.dir, "tls", os.Getenv("CARILLON_TLS"),
		"`directory` with ca.crt, tls.crt and tls.key, such as your bundle ($CARILLON_TLS)")
}

// files returns the paths of ca.crt, tls.crt and tls.key. They are empty without --tls.
func (f *certFlags) files() pki.Files {
	if f.dir == "" {
		return pki.Files{}
	}
	return pki.FilesIn(f.dir)
}

// identity reads the certificate, which must be for one of the roles and must not have expired. It returns nil
// without --tls, because a cluster on the loopback interface needs no certificates.
func (f *certFlags) identity(cmd *cobra.Command, roles ...pki.Role) (*pki.Identity, error) {
	if f.dir == "" {
		return nil, nil
	}

	files := f.files()
	id, err := pki.Load(files)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, usage(cmd, "--tls %s: %v; carillon cluster ca issue creates such a directory", f.dir, err)
	}
	if err != nil {
		return nil, err
	}

	if !slices.Contains(roles, id.Name().Role) {
		return nil, usage(cmd, "%s: the certificate is for %s; expected one for role %s", files.Cert, id.Name(), roles[0])
	}

	warning, err := id.CheckExpiry(time.Now())
	if warning != "" {
		fmt.Fprintln(cmd.ErrOrStderr(), "warning:", warning)
	}
	return id, err
}

// clusterFlags choose a cluster, and the user's certificate.
type clusterFlags struct {
	coordinators string
	cert         certFlags
}

func (f *clusterFlags) add(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.coordinators, "coordinators", os.Getenv("CARILLON_COORDINATORS"),
		"the coordinators: `host` or host:port, separated by commas ($CARILLON_COORDINATORS, or those in the bundle of --tls)")
	f.cert.add(cmd)
}

// readBundle sets f.coordinators to the addresses stored in the --tls directory, unless --coordinators is set.
func (f *clusterFlags) readBundle() (err error) {
	if f.coordinators == "" && f.cert.dir != "" {
		f.coordinators, err = bundle.Coordinators(f.cert.dir)
	}
	return err
}

// dial starts connecting to the coordinators.
func (f *clusterFlags) dial(cmd *cobra.Command) (*client.Client, error) {
	if err := f.readBundle(); err != nil {
		return nil, err
	}
	if f.coordinators == "" {
		return nil, usage(cmd, "this command needs a running cluster: name it with --coordinators HOST or --tls BUNDLE, "+
			"or create one with carillon cluster init; carillon train and carillon launch need none")
	}
	id, err := f.cert.identity(cmd, pki.UserRoles...)
	if err != nil {
		return nil, err
	}

	c, err := client.Dial(f.coordinators, id)
	if isType[*carillon.InputError](err) {
		return nil, usage(cmd, "--coordinators: %v", err)
	}
	return c, err
}

// clusterVerb returns a subcommand that sends a request to a cluster.
func clusterVerb(
	use, short, long string, args cobra.PositionalArgs, do func(cmd *cobra.Command, c *client.Client, args []string) error,
) *cobra.Command {
	var f clusterFlags
	cmd := &cobra.Command{Use: use, Short: short, Long: long, Args: args}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		c, err := f.dial(cmd)
		if err != nil {
			meansLocalRun := f.coordinators == "" && len(args) == 1 && run.Is(args[0])
			if meansLocalRun {
				return usage(cmd, "this command needs a cluster (--coordinators); for a local run, use carillon inspect %s",
					shell.Quote(shell.Path(args[0])))
			}
			return err
		}
		defer c.Close()

		return do(cmd, c, args)
	}

	f.add(cmd)
	return cmd
}

// jobVerb returns a subcommand that sends a request about one job to a cluster. If the usage line has [JOB], the
// argument is optional, and defaults to the user's only open job, or to their last job if none is open.
func jobVerb(use, short, long string, do func(*cobra.Command, *client.Client, job.ID) error) *cobra.Command {
	args := arguments(1, 1, "JOB")
	if strings.Contains(use, "[JOB]") {
		args = arguments(0, 1, "JOB")
	}

	cmd := clusterVerb(use, short, long, args, func(cmd *cobra.Command, c *client.Client, args []string) error {
		id, err := resolveJob(cmd, c, strings.Join(args, ""))
		if err != nil {
			return err
		}

		return do(cmd, c, id)
	})

	cmd.Example = "  carillon jobs " + cmd.Name() + " mails"
	return cmd
}

// resolveJob returns the job that an argument names. An argument with a slash is the directory of the job's run.
func resolveJob(cmd *cobra.Command, c *client.Client, arg string) (job.ID, error) {
	if !strings.Contains(arg, "/") {
		return c.Resolve(cmd.Context(), job.ID(arg))
	}

	r, err := carillon.OpenRun(arg)
	if err != nil {
		return "", err
	}
	return r.Job, nil
}

// clusterQuery returns a subcommand that queries a cluster and prints the reply, as a table or with --json as JSON.
func clusterQuery[T any](
	use, short, long string, query func(*client.Client, context.Context) (T, error), write func(io.Writer, T),
) *cobra.Command {
	cmd := clusterVerb(use, short, long, arguments(0, 0, ""), func(cmd *cobra.Command, c *client.Client, _ []string) error {
		reply, err := query(c, cmd.Context())
		if err != nil {
			return err
		}
		return printResult(cmd, reply, aligned(write, reply))
	})

	jsonFlag(cmd)
	return cmd
}
