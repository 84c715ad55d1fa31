package cli

import (
	"fmt"
	"slices"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"carillon/backend"
	"carillon/backend/xlaplugin"
)

func backendCommand() *cobra.Command {
	cmd := parentCommand("backend", "Manages the compute backends")
	cmd.AddCommand(backendInstallCommand())
	return cmd
}

func backendInstallCommand() *cobra.Command {
	var o backend.Options
	var from string
	var global bool
	kinds := []string{backend.CPU, backend.CUDA, backend.TPU}

	cmd := &cobra.Command{
		Use:   "install [cpu|cuda|tpu]...",
		Short: "Installs XLA's plugins ahead of their first use",
		Long: `Installs XLA's plugin for the CPU (the default), for NVIDIA GPUs with NVIDIA's libraries, or for TPUs,
and prints its path. Other commands download a plugin when they first need it; use this one for
images, and for machines without the internet. The device need not be there; if it is, its driver is checked.

The plugins are Python wheels, pinned by SHA-256. They come from --from, from the
package index in ` + xlaplugin.IndexEnv + `, or from the public Python package index.`,
		Example: `  carillon backend install cuda --from https://mirror.example/simple
  carillon backend install cpu cuda --from wheels --global`,
		ValidArgs: kinds,
		RunE: func(cmd *cobra.Command, names []string) (err error) {
			for _, name := range names {
				if !slices.Contains(kinds, name) {
					return usage(cmd, "%q has no plugin; expected cpu, cuda or tpu", name)
				}
			}

			if strings.Contains(from, "://") {
				o.Source.Index = from
			} else {
				o.Source.Folder = from
			}
			if global {
				if o.PluginDir, err = xlaplugin.SystemDir(); err != nil {
					return fmt.Errorf("--global: %w", err)
				}
				syscall.Umask(0o022) // All users must be able to read the plugin.
			}

			if len(names) == 0 {
				names = []string{backend.CPU}
			}
			o.Progress = cmd.ErrOrStderr()

			var paths []string
			for _, name := range names {
				o.Name = name
				path, err := backend.Install(cmd.Context(), o)
				if err != nil {
					return err
				}
				paths = append(paths, path)
			}
			return printList(cmd, paths)
		},
	}

	jsonFlag(cmd)
	cmd.Flags().StringVar(&from, "from", "", "`source` of the wheels: a directory, or the URL of a Python package index")
	cmd.Flags().BoolVar(&global, "global", false,
		"install for all users: in PREFIX/lib/carillon, if this program is in PREFIX/bin (default: in your cache)")
	return cmd
}
