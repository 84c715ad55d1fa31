package cli

import (
	"github.com/spf13/cobra"

	"carillon"
	"carillon/job"
)

const (
	forceUsage = "start even if memory seems too small"
	drillUsage = "`failures` to simulate, such as kill=n2@7,kill=coordinator@9,join=n4@12"
)

// whereFlags choose whether commands such as `carillon sweep` train on this machine or in a cluster.
type whereFlags struct {
	cluster  clusterFlags
	local    carillon.Local
	drill    string
	priority int
}

func (f *whereFlags) add(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.BoolVar(&f.local.Force, "force", false, forceUsage)
	flags.StringVar(&f.drill, "drill", "", drillUsage)
	flags.IntVar(&f.priority, "priority", 0, "with --coordinators: take machines from jobs with a lower `number`")
	f.cluster.add(cmd)
	flags.Lookup("coordinators").Usage = "train in the cluster with these coordinators: `host` or host:port, separated by commas"
}

// runner returns the Runner that the flags select. The caller must call done to close its connection.
func (f whereFlags) runner(cmd *cobra.Command) (_ carillon.Runner, done func(), err error) {
	if f.local.Drills, err = job.ParseDrills(f.drill); err != nil {
		return nil, nil, usage(cmd, "--drill: %v", err)
	}

	if !cmd.Flags().Changed("coordinators") {
		if f.priority != 0 {
			return nil, nil, usage(cmd, "--priority is for a cluster: add --coordinators")
		}
		return f.local, func() {}, nil
	}

	if f.drill != "" {
		return nil, nil, usage(cmd, "--drill is for nodes on this machine: omit --coordinators")
	}

	c, err := f.cluster.dial(cmd)
	if err != nil {
		return nil, nil, err
	}
	cluster := carillon.Cluster{Client: c, Scheduling: job.Scheduling{Priority: f.priority}}
	return cluster, func() { c.Close() }, nil
}
