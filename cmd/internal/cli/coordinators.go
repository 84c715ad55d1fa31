package cli

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"carillon/cluster/api"
	"carillon/cluster/client"
	"carillon/job"
)

func coordinatorsCommand() *cobra.Command {
	cmd := parentCommand("coordinators", "Lists, removes or recovers a cluster's coordinators")
	cmd.Long = `To add one, start it with --coordinators and an empty --dir.`

	list := clusterQuery("list", "Lists the coordinators",
		"Lists the coordinators with their versions and the expiry of their certificates, the store, the\n"+
			"number of refused connections, and revoked names.", (*client.Client).Cluster, printCluster)
	list.Example = `  carillon cluster coordinators list`

	remove := clusterVerb("remove NAME", "Removes a coordinator from the cluster",
		"Removes a coordinator from the cluster, permanently, and ends its process. A majority of the\n"+
			"coordinators (two of three) must be running.", arguments(1, 1, "NAME"),
		func(cmd *cobra.Command, c *client.Client, args []string) error {
			err := c.RemoveCoordinator(cmd.Context(), args[0])
			return printDone(cmd, err, "removed coordinator %s", args[0])
		})
	remove.Example = `  carillon cluster coordinators remove c3`

	cmd.AddCommand(list, remove, recoverCommand())
	return cmd
}

func printCluster(w io.Writer, all api.ClusterStatus) {
	fmt.Fprintf(w, "store\t%s\n", all.Store)

	for _, p := range all.Coordinators {
		mark := ""
		switch {
		case job.NodeID(p.ID).Name() == all.Leader:
			mark = "leader"
		case slices.Contains(all.Silent, p):
			mark = "does not answer"
		case slices.Contains(all.Nonvoters, p):
			mark = "catching up, does not vote yet"
		}

		d := all.Details[p.ID]
		fmt.Fprintf(w, "coordinator\t%s\t%s\t%s\t%s\n", p.ID, p.Addr, formatDetails(d.Program, d.Expires), mark)
	}

	fmt.Fprintf(w, "refused\t%d connections and messages (counted by the leader)\n", all.Refused)
	for _, r := range all.Revoked {
		fmt.Fprintf(w, "revoked\t%s\n", r)
	}
}

// formatDetails describes the version of a coordinator or a machine, and the expiry of its certificate if it has one.
func formatDetails(program string, expires time.Time) string {
	text := "version " + cmp.Or(program, "unknown")
	if !expires.IsZero() {
		text += ", certificate valid until " + expires.UTC().Format(time.DateOnly)
	}
	return text
}
