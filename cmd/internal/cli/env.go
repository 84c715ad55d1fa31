package cli

import (
	"github.com/spf13/cobra"

	"carillon"
	"carillon/backend"
	"carillon/cluster/node"
)

// envFlags are the flags that configure a carillon.Env, such as --backend and --offline.
type envFlags struct {
	backend       string
	offline       bool
	allowPrograms bool
	verbose       bool
}

func (f *envFlags) add(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.backend, "backend", backend.Auto, "`name` of the compute backend: cuda[:PLUGIN], tpu[:PLUGIN], cpu or go")
	f.addOffline(cmd)
}

func (f *envFlags) addOffline(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&f.offline, "offline", false, "download nothing")
}

// addVerbose adds --verbose. A command with this flag hides details by default; other commands always show them.
func (f *envFlags) addVerbose(cmd *cobra.Command) {
	cmd.Flags().BoolVarP(&f.verbose, "verbose", "v", false, "show all details")
}

// allowProgramsFlag adds the flag that permits running grader programs which someone else may have written. The last
// argument names their source in the help text, such as "clients' jobs".
func allowProgramsFlag(cmd *cobra.Command, allow *bool, whose string) {
	cmd.Flags().BoolVar(allow, node.AllowProgramsFlag, false, "run the grader programs of "+whose+", without a sandbox")
}

// env returns the Env of a command, and the view that shows its events on standard error. Call view.end before
// printing a result, to remove the status line.
func (f envFlags) env(cmd *cobra.Command) (carillon.Env, *view) {
	v := newView(cmd.ErrOrStderr())
	v.brief = hasFlag(cmd, "verbose") && !f.verbose
	return carillon.Env{Backend: f.backend, Offline: f.offline, AllowPrograms: f.allowPrograms, OnEvent: v.show}, v
}
