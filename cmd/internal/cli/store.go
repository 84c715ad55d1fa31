package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"carillon"
	"carillon/cluster/client"
	"carillon/cluster/pki"
	"carillon/objstore"
	"carillon/objstore/open"
)

// storeFlags choose a store, and a job in it.
type storeFlags struct {
	carillon.StoredJob
	cluster clusterFlags // used only by `carillon checkpoints restore`
}

func (f *storeFlags) add(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&f.Store, "store", "", "`address` of the checkpoints: a directory, or s3://BUCKET/PREFIX (default: the run's)")
	flags.StringVar((*string)(&f.Job), "job", "", "`id` of the job, if the store holds several; NAME@OWNER for another user's")
}

// storedJob returns the job that the flags select. If the caller has a cluster certificate, the result includes the
// user name in it, so that "--job NAME" also finds the caller's own job NAME@USER.
func (f storeFlags) storedJob(cmd *cobra.Command) carillon.StoredJob {
	cert := certFlags{dir: cmp.Or(f.cluster.cert.dir, os.Getenv("CARILLON_TLS"))}
	user, _ := cert.identity(cmd, pki.UserRoles...) // The error is ignored, because the store needs no certificate.

	f.User = client.SenderOf(user).User
	return f.StoredJob
}

// runOrStore returns an argument check that expects a run directory and n more arguments. With --store, the run
// directory may be omitted. The parameter what describes the arguments in the error message.
func runOrStore(n int, what string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if store, _ := cmd.Flags().GetString("store"); store != "" {
			return arguments(n, n+1, what)(cmd, args)
		}
		return arguments(n+1, n+1, what)(cmd, args)
	}
}

func storeCommand() *cobra.Command {
	cmd := parentCommand("store", "Checks and prunes an object store")
	cmd.AddCommand(storeCheckCommand(), storePruneCommand())
	return cmd
}

func storeCheckCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "check ADDRESS",
		Short: "Tests whether an object store can hold checkpoints",
		Long: `Tests whether an object store does everything that checkpoints need, and prints each result.
Most important are conditional writes, without which two processes could overwrite each
other's checkpoints; some S3 servers accept the conditions and ignore them. The test writes
about 9 MB under store-check/ and removes them. carillon train runs the same test before it
starts.

An address is a directory, or a bucket and prefix on S3:

  s3://BUCKET/PREFIX?endpoint=https://HOST:PORT&region=NAME&path_style=true
  s3://BUCKET/PREFIX?sse=aws:kms&sse_kms_key_id=ID

Without an endpoint in the address it is AWS_ENDPOINT_URL_S3, AWS_ENDPOINT_URL, the AWS
profile's endpoint, or AWS itself. Credentials come from the same places as for the AWS
tools: AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, the profile AWS_PROFILE in ~/.aws, or the
role of the machine, the container or a web identity. If the server's certificate is signed
by your own authority, set AWS_CA_BUNDLE.`,
		Example: `  carillon store check runs/mine/store
  carillon store check 's3://bucket/team?endpoint=https://minio.example:9000'`,
		Args: arguments(1, 1, "ADDRESS"),
		RunE: func(cmd *cobra.Command, args []string) error { return checkStore(cmd, args[0]) },
	}

	jsonFlag(cmd)
	return cmd
}

func checkStore(cmd *cobra.Command, address string) error {
	s, err := open.Interactive(cmd.Context(), address)
	if err != nil {
		return err
	}

	promises := objstore.Probe(cmd.Context(), s)
	if err := cmd.Context().Err(); err != nil {
		return err
	}
	if err := printResult(cmd, checksJSON(promises), aligned(printPromises, promises)); err != nil {
		return err
	}

	broken := objstore.Broken(promises)
	if broken == nil {
		return nil
	}
	if errors.Is(broken, objstore.ErrTemporary) {
		return broken
	}
	return fmt.Errorf("%s cannot hold checkpoints: use another store, or a newer version of this one", address)
}

func printPromises(w io.Writer, promises []objstore.Promise) {
	for _, p := range promises {
		result := "ok"
		if p.Err != nil {
			result = "FAILED: " + strings.ReplaceAll(p.Err.Error(), "\n", "; ")
		}
		fmt.Fprintf(w, "%s\t%v\t%s\n", p.Name, p.Took.Round(time.Millisecond), result)
	}
}

// checkJSON is the result of one test, as JSON.
type checkJSON struct {
	Name    string  `json:"name"`
	Passed  bool    `json:"passed"`
	Error   string  `json:"error,omitempty"`
	Seconds float64 `json:"seconds"`
}

func checksJSON(promises []objstore.Promise) any {
	all := make([]checkJSON, len(promises))
	for i, p := range promises {
		all[i] = checkJSON{Name: p.Name, Passed: p.Err == nil, Seconds: p.Took.Seconds()}
		if p.Err != nil {
			all[i].Error = p.Err.Error()
		}
	}
	return map[string]any{"checks": all, "passed": objstore.Broken(promises) == nil}
}
