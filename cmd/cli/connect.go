package cli

import (
	"cmp"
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
	"carillon/job"
)

// certFlags choose this process's certificate.
type certFlags struct {
	dir string
	pki.Files
}

func (f *certFlags) add(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&f.dir, "tls", os.Getenv("CARILLON_TLS"),
		"`directory` with ca.crt, tls.crt and tls.key, as carillon ca issue creates it ($CARILLON_TLS)")
	flags.StringVar(&f.CA, "tls-ca", "", "certificate `file` of your own authority, if you do not use carillon ca")
	flags.StringVar(&f.Cert, "tls-cert", "", "certificate `file`; its URI must be spiffe://ROLE.carillon/NAME")
	flags.StringVar(&f.Key, "tls-key", "", "`file` with the certificate's key")
}

// files returns the three files, or empty names if no certificate is given.
func (f *certFlags) files(cmd *cobra.Command) (pki.Files, error) {
	given := f.Files
	if f.dir != "" {
		in := pki.FilesIn(f.dir)
		given = pki.Files{CA: cmp.Or(f.CA, in.CA), Cert: cmp.Or(f.Cert, in.Cert), Key: cmp.Or(f.Key, in.Key)}
	}
	if given != (pki.Files{}) && (given.CA == "" || given.Cert == "" || given.Key == "") {
		return given, usage(cmd, "--tls-ca, --tls-cert and --tls-key must be given together, or --tls instead")
	}
	return given, nil
}

// identity reads the certificate, which must be for one of the roles and not have expired. It returns nil if none is
// given, as on loopback.
func (f *certFlags) identity(cmd *cobra.Command, roles ...pki.Role) (*pki.Identity, error) {
	files, err := f.files(cmd)
	if err != nil || files == (pki.Files{}) {
		return nil, err
	}
	id, err := pki.Load(files)
	if errors.Is(err, fs.ErrNotExist) && f.dir != "" {
		return nil, usage(cmd, "--tls %s: %v; carillon ca issue creates such a directory", f.dir, err)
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

// readBundle takes the coordinators from the user's bundle, unless they are given.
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
		return nil, required(cmd, "coordinators")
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
	cmd := &cobra.Command{Use: use, Short: short, Long: long, Args: args, RunE: func(cmd *cobra.Command, args []string) error {
		c, err := f.dial(cmd)
		if err != nil {
			return err
		}
		defer c.Close()
		return do(cmd, c, args)
	}}
	f.add(cmd)
	return cmd
}

// jobVerb is clusterVerb for a command about one job. If use ends with [JOB], the job is optional: see client.Resolve.
func jobVerb(use, short, long string, do func(*cobra.Command, *client.Client, job.ID) error) *cobra.Command {
	args := arguments(1-strings.Count(use, "[JOB]"), 1, "JOB")
	return clusterVerb(use, short, long, args, func(cmd *cobra.Command, c *client.Client, args []string) error {
		id, err := c.Resolve(cmd.Context(), job.ID(strings.Join(args, "")))
		if err != nil {
			return err
		}
		return do(cmd, c, id)
	})
}

// clusterQuery returns a subcommand that queries a cluster and prints the reply, as a table or with --json as JSON.
func clusterQuery[T any](
	use, short, long string, query func(*client.Client, context.Context) (T, error), write func(io.Writer, T),
) *cobra.Command {
	var asJSON bool
	cmd := clusterVerb(use, short, long, arguments(0, 0, ""), func(cmd *cobra.Command, c *client.Client, _ []string) error {
		reply, err := query(c, cmd.Context())
		if err != nil {
			return err
		}
		return printResult(cmd, asJSON, reply, aligned(write, reply))
	})
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}
