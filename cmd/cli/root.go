// Package cli holds the commands of carillon, one file each. They parse flags, call the root package
// and a few others, and print; they contain no other logic.
package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"syscall"

	"carillon"
	"carillon/internal/subprocess"

	"github.com/spf13/cobra"
)

// Main runs a program with the arguments of this process, and ends the process. The first signal
// ends the command's context, and a second Ctrl-C the process.
func Main(program *cobra.Command) {
	carillon.RunChild()
	ctx, stop := context.WithCancel(context.Background())
	subprocess.OnStop(func(os.Signal) { stop() }, func(s os.Signal) { os.Exit(128 + int(s.(syscall.Signal))) })
	os.Exit(execute(ctx, program, os.Args[1:], os.Stdin, os.Stdout, os.Stderr))
}

// stoppedStatus is the exit status of a command that was stopped before it had finished.
const stoppedStatus = 3

// execute runs a program and returns its exit status: 1 for an error, 2 for a wrong command line, or
// stoppedStatus.
func execute(ctx context.Context, cmd *cobra.Command, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	cmd.SilenceErrors = true // printed below
	cmd.SilenceUsage = true
	cmd.CompletionOptions.HiddenDefaultCmd = !cmd.HasSubCommands()
	cmd.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error { return usage(cmd, "%v", err) })
	cmd.SetArgs(args)
	cmd.SetIn(stdin)
	cmd.SetOut(stdout)
	cmd.SetErr(stderr)
	err := cmd.ExecuteContext(ctx)
	var usageErr *usageError
	switch {
	case err == nil:
		return 0
	case errors.Is(err, carillon.ErrStopped): // the command has said how to continue
		return stoppedStatus
	case errors.Is(err, carillon.ErrStillRunning):
		fmt.Fprintf(stderr, "%s: %s\n", cmd.Name(), withHint(err))
		return stoppedStatus
	case errors.As(err, &usageErr):
		fmt.Fprintf(stderr, "%s: %v (see %s)\n", cmd.Name(), err, usageErr.see)
		return 2
	case ctx.Err() != nil && errors.Is(err, context.Canceled):
		fmt.Fprintf(stderr, "%s: interrupted\n", cmd.Name())
		return stoppedStatus
	case ctx.Err() != nil && errors.Is(err, syscall.EPIPE): // Ctrl-C has ended the reader of the output, too
		return stoppedStatus
	}
	fmt.Fprintf(stderr, "%s: %s\n", cmd.Name(), withCommands(err, cmd, args))
	return 1
}

// Carillon returns the program with all commands, grouped by what people do.
func Carillon() *cobra.Command {
	cobra.EnableCommandSorting = false
	cmd := group("carillon", "Fine-tunes language models, with the same result to the last bit on one machine or many")
	add := func(title string, commands ...*cobra.Command) {
		cmd.AddGroup(&cobra.Group{ID: title, Title: title})
		for _, c := range commands {
			c.GroupID = title
			cmd.AddCommand(c)
		}
	}
	add("Train:", trainCommand(), initCommand(), previewCommand(), compareCommand(), sweepCommand(), demoCommand())
	add("Use a model:", evalCommand(), predictCommand(), chatCommand(), generateCommand(), serveCommand(), keysCommand())
	add("Share a model:", pushCommand(), pullCommand(), mergeCommand(), exportCommand(), inspectCommand())
	add("Check a result:", auditCommand(), verifyCommand(), reproduceCommand())
	add("Train on several machines:", launchCommand(), submitCommand(), statusCommand(), jobsCommand(), logsCommand(), cancelCommand())
	add("Run a cluster:",
		clusterCommand(), Coordinator(), Node(), nodesCommand(), drainCommand(), coordinatorsCommand(), caCommand(), revokeCommand())
	add("Manage checkpoints:", checkpointsCommand(), storeCommand())
	cmd.AddCommand(backendCommand(), doctorCommand(), versionCommand())
	return cmd
}

// group returns a command that only holds subcommands.
func group(use, short string) *cobra.Command {
	cmd := &cobra.Command{Use: use, Short: short, SuggestionsMinimumDistance: 2}
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 {
			return nil
		}
		if near := cmd.SuggestionsFor(args[0]); len(near) > 0 {
			return usage(cmd, "unknown command %q; did you mean %s?", args[0], strings.Join(near, " or "))
		}
		return usage(cmd, "unknown command %q", args[0])
	}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error { return cmd.Help() }
	return cmd
}

// usageError is a mistake in the command line; see is the command that prints the help.
type usageError struct{ text, see string }

func (e *usageError) Error() string { return e.text }

func usage(cmd *cobra.Command, format string, args ...any) error {
	program, verb, _ := strings.Cut(cmd.CommandPath(), " ")
	text := fmt.Sprintf(format, args...)
	switch {
	case verb != "":
		return &usageError{verb + ": " + text, program + " help " + verb}
	case cmd.HasSubCommands():
		return &usageError{text, program + " help"}
	}
	return &usageError{text, program + " --help"}
}

// arguments accepts least to most arguments; what describes them in errors.
func arguments(least, most int, what string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		switch {
		case len(args) < least:
			return usage(cmd, "missing argument: %s", what)
		case len(args) > most && most == 0:
			return usage(cmd, "unexpected argument %q", args[0])
		case len(args) > most:
			return usage(cmd, "unexpected argument %q after %s", args[most], what)
		}
		return nil
	}
}

// required returns an error if one of the flags, which have no defaults, was not given.
func required(cmd *cobra.Command, flags ...string) error {
	for _, name := range flags {
		if f := cmd.Flags().Lookup(name); f.Value.String() == "" {
			return usage(cmd, "--%s is missing: %s", name, strings.ReplaceAll(f.Usage, "`", ""))
		}
	}
	return nil
}
