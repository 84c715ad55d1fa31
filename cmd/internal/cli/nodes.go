package cli

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"carillon/cluster/api"
	"carillon/cluster/client"
)

func nodesCommand() *cobra.Command {
	cmd := parentCommand("nodes", "Lists, drains or clears a cluster's machines")
	list := clusterQuery("list", "Lists the machines",
		"Lists a cluster's machines, with the job, the devices and the version of each, and the state of its nodes.",
		(*client.Client).Machines, printMachines)
	list.Example = `  carillon cluster nodes list`

	clear := clusterVerb("clear MACHINE", "Ends a machine's quarantine",
		`Ends a machine's quarantine, and forgets its failures. Repair or replace the device first: a job
that trains on this machine alone cannot notice a device that is wrong from the start. It needs an
administrator's certificate.`, arguments(1, 1, "MACHINE"),
		func(cmd *cobra.Command, c *client.Client, args []string) error {
			err := c.Clear(cmd.Context(), args[0])
			return printDone(cmd, err, "%s now has no quarantine and no recorded failures", args[0])
		})
	clear.Example = `  carillon cluster nodes clear gpu2`

	cmd.AddCommand(list, drainCommand(), clear)
	return cmd
}

func printMachines(w io.Writer, all []api.Machine) {
	for _, m := range all {
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\tlast heartbeat %.1f s ago\t%s\n",
			m.Name, m.Host, m.State, cmp.Or(m.Job, "-"), strings.Join(m.Devices, " "), cmp.Or(m.Kind, "-"), m.Silent,
			formatDetails(m.Program, m.Expires))

		if m.Error != "" {
			fmt.Fprintf(w, "  error: %s\n", m.Error)
		}
		if m.Health != "" {
			fmt.Fprintf(w, "  health: %s\n", m.Health)
		}

		for _, n := range m.Nodes {
			fmt.Fprintf(w, "  %s\t%s\tstep %d\tlanes %s\t%s\n",
				n.Name, n.State, n.Step, formatLanes(n.Lanes), cmp.Or(n.Error, n.KeptOut, n.Activity))
		}
	}
}
