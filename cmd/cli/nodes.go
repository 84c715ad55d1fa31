package cli

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"carillon/cluster/client"
)

func nodesCommand() *cobra.Command {
	var show func(any, func(io.Writer)) error
	cmd := clusterVerb("nodes", "Lists a cluster's machines",
		"Lists a cluster's machines, with the devices of each and the state of its nodes.", arguments(0, 0, ""),
		func(cmd *cobra.Command, c *client.Client, _ []string) error {
			all, err := c.Machines(cmd.Context())
			if err != nil {
				return err
			}
			return show(all, func(w io.Writer) {
				for _, m := range all {
					fmt.Fprintf(w, "%s\t%s\t%s\t%s\tlast heartbeat %.1f s ago\n",
						m.Name, m.Host, m.State, strings.Join(m.Devices, " "), m.Silent)
					if m.Error != "" {
						fmt.Fprintf(w, "  error: %s\n", m.Error)
					}
					for _, n := range m.Nodes {
						fmt.Fprintf(w, "  %s\t%s\tstep %d\tlanes %s\t%s\n",
							n.Name, n.State, n.Step, formatLanes(n.Lanes), cmp.Or(n.Error, n.KeptOut, n.Activity))
					}
				}
			})
		})
	show = jsonFlag(cmd)
	return cmd
}
