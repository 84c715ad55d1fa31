package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"carillon/checkpoint"
	"carillon/cluster/client"
	"carillon/cluster/pki"
	"carillon/job"
	"carillon/objstore"
	"carillon/objstore/open"
	"carillon/run"
)

// storeFlags choose a store, and a job in it.
type storeFlags struct {
	run, store, job string
	cluster         clusterFlags // only restore has these flags
}

func (f *storeFlags) add(cmd *cobra.Command) {
	flags := cmd.PersistentFlags()
	flags.StringVar(&f.run, "run", "", "the run's output `directory`")
	flags.StringVar(&f.store, "store", "", "`address` of the store, if it is not in the run's directory: a folder, or s3://BUCKET/PREFIX")
	flags.StringVar(&f.job, "job", "", "`id` of the job, if the store holds several; NAME@OWNER for another user's")
}

// address returns the store's address.
func (f *storeFlags) address(cmd *cobra.Command) (string, error) {
	if f.store != "" {
		return f.store, nil
	}
	if err := required(cmd, "run"); err != nil {
		return "", err
	}
	at := filepath.Join(f.run, run.StoreDir)
	if _, err := os.Stat(at); err != nil {
		return "", fmt.Errorf("--run %s has no store of checkpoints; if the store is elsewhere, pass --store: %w", f.run, err)
	}
	return at, nil
}

// open opens the store and finds the job in it. The job must have a checkpoint.
func (f *storeFlags) open(cmd *cobra.Command) (objstore.Store, job.ID, error) {
	at, err := f.address(cmd)
	if err != nil {
		return nil, "", err
	}
	s, err := open.Interactive(cmd.Context(), at)
	if err != nil {
		return nil, "", err
	}
	id := job.ID(f.job)
	f.cluster.cert.dir = cmp.Or(f.cluster.cert.dir, os.Getenv("CARILLON_TLS"))
	user, _ := f.cluster.cert.identity(cmd, pki.UserRoles...) // the store needs no certificate
	if id == "" {
		if id, err = onlyJob(cmd.Context(), s, at); err != nil {
			return nil, "", err
		}
	} else if own := id.OwnedBy(client.SenderOf(user).User); checkpoint.MayExist(cmd.Context(), s, own) {
		id = own
	}
	head, _, err := checkpoint.ReadHead(cmd.Context(), s, id)
	if errors.Is(err, objstore.ErrNotExist) || err == nil && head.Manifest == "" {
		err = fmt.Errorf("%s: job %s has no checkpoint yet", at, id)
	}
	return s, id, err
}

// onlyJob returns the job of a store that has checkpoints of exactly one.
func onlyJob(ctx context.Context, store objstore.Store, path string) (job.ID, error) {
	var ids []string
	err := store.List(ctx, "", func(key string) error {
		if id, _, _ := strings.Cut(key, "/"); key == checkpoint.HeadKey(job.ID(id)) {
			ids = append(ids, id)
		}
		return nil
	})
	switch {
	case err != nil:
		return "", err
	case len(ids) == 0:
		return "", fmt.Errorf("%s holds no checkpoints", path)
	case len(ids) > 1:
		return "", fmt.Errorf("%s holds %d jobs; choose one with --job: %s", path, len(ids), strings.Join(ids, ", "))
	}
	return job.ID(ids[0]), nil
}

func storeCommand() *cobra.Command {
	cmd := group("store", "Checks and prunes an object store")
	cmd.AddCommand(storeCheckCommand(), storePruneCommand())
	return cmd
}

func storeCheckCommand() *cobra.Command {
	var asJSON bool
	cmd := &cobra.Command{
		Use:   "check ADDRESS",
		Short: "Tests whether an object store can hold checkpoints",
		Long: `Tests whether an object store does everything that checkpoints need, and prints each result.
Most important are conditional writes, without which two processes could overwrite each
other's checkpoints; some S3 servers accept the conditions and ignore them. The test writes
about 9 MB under store-check/ and removes them. carillon train runs the same test before it
starts.

An address is a folder, or a bucket and prefix on S3:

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
		RunE: func(cmd *cobra.Command, args []string) error { return checkStore(cmd, args[0], asJSON) },
	}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print one JSON object")
	return cmd
}

func checkStore(cmd *cobra.Command, address string, asJSON bool) error {
	s, err := open.Interactive(cmd.Context(), address)
	if err != nil {
		return err
	}
	promises := objstore.Probe(cmd.Context(), s)
	if err := cmd.Context().Err(); err != nil {
		return err
	}
	err = printResult(cmd, asJSON, checksJSON(promises), aligned(printPromises, promises))
	broken := objstore.Broken(promises)
	switch {
	case err != nil, broken == nil:
	case errors.Is(broken, objstore.ErrTemporary):
		err = broken
	default:
		err = fmt.Errorf("%s cannot hold checkpoints: use another store, or a newer version of this one", address)
	}
	return err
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
