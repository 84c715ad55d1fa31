package cli

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"carillon/cluster/bundle"
)

func clusterCommand() *cobra.Command {
	cmd := parentCommand("cluster", "Creates and manages a permanent cluster")
	cmd.AddCommand(clusterInitCommand(), clusterAddCommand(), nodesCommand(), coordinatorsCommand(), caCommand(), revokeCommand())
	return cmd
}

// bundleFlags list the hosts and users that get a bundle: a directory with what they need to join or use the cluster.
type bundleFlags struct {
	bundle.Members
	settings    bundle.Settings
	program     string
	envFile     string
	nodeEnvFile string
}

func (f *bundleFlags) add(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringSliceVar(&f.Coordinators, "coordinators", nil, "`hosts` that run a coordinator, as all machines and users reach them")
	flags.StringSliceVar(&f.Nodes, "hosts", nil, "`hosts` that train; a coordinator's host may be one of them")
	flags.StringSliceVar(&f.Users, "users", nil, "`names` of the people who submit jobs")
	flags.StringSliceVar(&f.Admins, "admins", nil, "`names` of the people who also manage machines and the jobs of others")
	flags.StringVar(&f.program, "program", "", "`file` of this version of carillon for the hosts' platform (default: this program)")
	flags.StringVar(&f.envFile, "env-file", "", "`file` with lines of NAME=VALUE for the services, such as the store's credentials")
	flags.StringVar(&f.nodeEnvFile, "node-env-file", "", "`file` that the nodes get instead of --env-file")
	jsonFlag(cmd)
}

// write creates the bundles by calling writeBundles, and tells the user what to do with them. writeBundles gets the
// path of the carillon executable to include in the hosts' bundles, and returns the bundles' paths.
func (f *bundleFlags) write(cmd *cobra.Command, dir string, writeBundles func(program string) ([]string, error)) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}

	if f.settings.CoordinatorEnv, err = readEnvFile(f.envFile); err != nil {
		return err
	}
	if f.settings.NodeEnv, err = readEnvFile(f.nodeEnvFile); err != nil {
		return err
	}

	bundles, err := writeBundles(cmp.Or(f.program, self))
	if err != nil {
		return err
	}

	if len(f.Coordinators)+len(f.Nodes) > 0 {
		cmd.PrintErrln("copy each host's bundle to that host, and run its script there: sudo BUNDLE/install")
	}
	if len(f.Users)+len(f.Admins) > 0 {
		cmd.PrintErrln("give each person their bundle, which they use with: export CARILLON_TLS=BUNDLE")
	}
	cmd.PrintErrf("all of %s is secret; keep %s on this machine\n", dir, filepath.Join(dir, bundle.CADir))

	return printList(cmd, bundles)
}

func clusterInitCommand() *cobra.Command {
	var f bundleFlags
	cmd := &cobra.Command{
		Use:   "init DIRECTORY",
		Short: "Creates a cluster's certificate authority, and its bundles",
		Long: `Creates a cluster's certificate authority, and a bundle for each host and person. It connects
to no host.

A host's bundle has the program, a systemd unit and the secrets for each of its roles, and a
script that creates the accounts and starts the services. Install a node's bundle within a
week. A person's bundle has a certificate, and the coordinators' addresses. No bundle has the
key of the certificate authority.`,
		Example: `  carillon cluster init team --coordinators c1,c2,c3 --hosts gpu1,gpu2 --admins ops --store s3://bucket/team
  scp -r team/hosts/c1 c1:bundle
  ssh -t c1 'sudo bundle/install; rm -r bundle'`,
		Args: arguments(1, 1, "DIRECTORY"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := required(cmd, "store"); err != nil {
				return err
			}

			return f.write(cmd, args[0], func(program string) ([]string, error) {
				return bundle.Init(args[0], f.settings, f.Members, program)
			})
		},
	}

	f.add(cmd)
	flags := cmd.Flags()
	flags.StringVar(&f.settings.Store, "store", "",
		"`address` of the object store: s3://BUCKET/PREFIX, or a group's directory on all hosts")
	return cmd
}

func readEnvFile(path string) (string, error) {
	if path == "" {
		return "", nil
	}

	text, err := os.ReadFile(path)
	if err != nil {
		return "", err
	}

	// An empty file is not the same as none: it gives the nodes no credentials.
	return cmp.Or(string(text), "\n"), nil
}

func clusterAddCommand() *cobra.Command {
	var f bundleFlags
	cmd := &cobra.Command{
		Use:   "add DIRECTORY",
		Short: "Writes bundles for further nodes and people, or renews bundles",
		Long: `Writes bundles for further nodes and people, in the directory of carillon cluster init.

A host or a person that already has a bundle gets a new one, with a new certificate or token.
The old certificate stays valid. --coordinators accepts only the existing coordinators.

To change the store's credentials, pass --env-file, name all hosts, and install their bundles.`,
		Example: `  carillon cluster add team --hosts gpu3 --users john.doe`,
		Args:    arguments(1, 1, "DIRECTORY"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(slices.Concat(f.Coordinators, f.Nodes, f.Users, f.Admins)) == 0 {
				return usage(cmd, "expected --hosts, --users, --admins or --coordinators")
			}
			return f.write(cmd, args[0], func(program string) ([]string, error) {
				return bundle.Add(args[0], f.settings, f.Members, program)
			})
		},
	}

	f.add(cmd)
	return cmd
}
