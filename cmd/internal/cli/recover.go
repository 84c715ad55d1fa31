package cli

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"carillon/cluster/coordinator"
	"carillon/cluster/pki"
	"carillon/objstore"
	"carillon/objstore/open"
)

// recoverFlags are the flags of `carillon cluster coordinators recover`.
type recoverFlags struct {
	cert         certFlags
	dir, store   string
	force, empty bool
}

func recoverCommand() *cobra.Command {
	var f recoverFlags
	cmd := &cobra.Command{
		Use:   "recover",
		Short: "Recovers the ledger after a majority of the coordinators has lost it",
		Long: `Recovers the ledger after a majority of the coordinators has lost it: the queue, the audit log,
revocations, spent tokens and quarantines. Run it on one coordinator's machine, with that
coordinator's --dir, --store and --tls. If one still has its directory, choose that one.

It lists the copies in the directory and in the store. With --force the coordinator exits, and at
its next start it leads a new ledger with the newest copy. The others join it, and must have empty
directories. Open jobs continue from their last checkpoints.`,
		Example: `  carillon cluster coordinators recover --dir /var/lib/carillon --store s3://bucket/team --tls c1`,
		Args:    arguments(0, 0, ""),
		RunE:    func(cmd *cobra.Command, _ []string) error { return f.run(cmd) },
	}

	flags := cmd.Flags()
	flags.StringVar(&f.dir, "dir", "", "the coordinator's `directory`")
	flags.StringVar(&f.store, "store", "", "`address` of the object store (default: use only the directory)")
	flags.BoolVar(&f.force, "force", false, "recover the ledger, instead of only listing its copies")
	flags.BoolVar(&f.empty, "empty", false, "begin with an empty ledger, which admits all revoked certificates and spent tokens again")
	f.cert.add(cmd)
	return cmd
}

func (f recoverFlags) run(cmd *cobra.Command) error {
	if err := required(cmd, "dir"); err != nil {
		return err
	}
	id, err := f.cert.identity(cmd, pki.Coordinator, pki.Admin)
	if err != nil {
		return err
	}

	var store objstore.Store
	if f.store != "" {
		if store, err = open.Interactive(cmd.Context(), f.store); err != nil {
			return err
		}
	}

	out := cmd.OutOrStdout()
	found, refused := coordinator.FindSources(cmd.Context(), f.dir, store, id)
	for _, err := range refused {
		fmt.Fprintln(cmd.ErrOrStderr(), "refused:", err)
	}
	for _, s := range found {
		printSource(out, s)
	}

	chosen := coordinator.Source{Where: "an empty ledger"}
	if !f.empty {
		if len(found) == 0 {
			return errors.New("there is no usable copy of the ledger; check --dir, --store and --tls, or begin again with --empty")
		}
		chosen = found[0]
	}

	if !f.force {
		_, err := fmt.Fprintf(out, "nothing was changed; with --force the cluster continues with %s\n", chosen.Where)
		return err
	}

	if err := coordinator.Recover(f.dir, chosen.State, found); err != nil {
		return err
	}
	_, err = fmt.Fprintf(out, "the cluster continues with %s when this coordinator has restarted\n", chosen.Where)
	return err
}

func printSource(w io.Writer, s coordinator.Source) {
	fmt.Fprintln(w, s.Where)
	if !s.Time.IsZero() {
		signer := "NOT SIGNED"
		if s.Signer != (pki.Name{}) {
			signer = "signed by " + s.Signer.String()
		}
		fmt.Fprintf(w, "  written %s (%s), %s\n", humanize.Time(s.Time), s.Time.Format(time.RFC3339), signer)
	}

	fmt.Fprintf(w, "  open jobs: %d, revocations: %d, used tokens: %d\n",
		len(s.State.OpenJobs()), len(s.State.Revoked), len(s.State.Tokens))
	if n := len(s.State.Audit); n > 0 {
		last := s.State.Audit[n-1]
		fmt.Fprintf(w, "  last action: %s, %s\n", last.What, humanize.Time(last.Time))
	}
}
