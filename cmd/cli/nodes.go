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
	return clusterQuery("nodes", "Lists a cluster's machines",
		"Lists a cluster's machines, with the job, the devices and the version of each, and the state of its nodes.",
		(*client.Client).Machines, printMachines)
}

func printMachines(w io.Writer, all []api.Machine) {
	for _, m := range all {
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\tlast heartbeat %.1f s ago\t%s\n",
			m.Name, m.Host, m.State, cmp.Or(m.Job, "-"), strings.Join(m.Devices, " "), cmp.Or(m.Kind, "-"), m.Silent,
			formatDetails(m.Program, m.Expires))
		if m.Error != "" {
			fmt.Fprintf(w, "  error: %s\n", m.Error)
		}
		for _, n := range m.Nodes {
			fmt.Fprintf(w, "  %s\t%s\tstep %d\tlanes %s\t%s\n",
				n.Name, n.State, n.Step, formatLanes(n.Lanes), cmp.Or(n.Error, n.KeptOut, n.Activity))
		}
	}
}
