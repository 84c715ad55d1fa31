// Package cli holds the commands of carillon, one file each. They parse flags, call the root package
// and a few others, and print; they contain no other logic.
package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"carillon"
	"carillon/internal/subprocess"
	"carillon/internal/terminal"
)

// Main runs a program with the arguments of this process, and exits. The first signal cancels the command's
// context. A second Ctrl-C exits immediately, with the shell's usual status of 128 + the signal's number.
func Main(program *cobra.Command) {
	carillon.RunChild()

	ctx, cancel := context.WithCancelCause(context.Background())
	stop := func(s os.Signal) {
		if s == syscall.SIGHUP {
			cancel(carillon.ErrDetach) // The terminal is gone, which does not stop a job on other machines.
		}
		cancel(nil)
	}
	exitNow := func(s os.Signal) { os.Exit(128 + int(s.(syscall.Signal))) }
	subprocess.OnStop(stop, exitNow)

	os.Exit(execute(ctx, program, os.Args[1:], os.Stdin, os.Stdout, os.Stderr))
}

// stoppedStatus is the exit status of a command that was stopped before it had finished.
const stoppedStatus = 3

// execute runs a program and returns its exit status: 1 for an error, 2 for a wrong command line, or
// stoppedStatus. All that the program prints is escaped here, unless it uses terminal.Raw.
func execute(ctx context.Context, cmd *cobra.Command, args []string, stdin io.Reader, rawOut, rawErr io.Writer) int {
	stdout := terminal.NewWriter(rawOut)
	stderr := terminal.NewWriter(rawErr)
	defer func() { _ = errors.Join(stdout.Flush(), stderr.Flush()) }() // There is nowhere left to report an error.

	cmd.SilenceErrors = true // Errors are printed below.
	cmd.SilenceUsage = true
	cmd.CompletionOptions.HiddenDefaultCmd = !cmd.HasSubCommands()
	cmd.SetFlagErrorFunc(flagError)
	cmd.SetHelpFunc(printHelp)
	cmd.SetArgs(args)
	cmd.SetIn(stdin)
	cmd.SetOut(stdout)
	cmd.SetErr(stderr)

	err := cmd.ExecuteContext(ctx)
	if err == nil {
		return 0
	}

	var usageErr *usageError
	switch {
	case errors.Is(err, carillon.ErrStopped):
		// The command has already told the user how to continue.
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
	case ctx.Err() != nil && errors.Is(err, syscall.EPIPE):
		// Ctrl-C has also ended the process that reads the output.
		return stoppedStatus
	}

	fmt.Fprintf(stderr, "%s: %s\n", cmd.Name(), withCommands(err, cmd, args))
	return 1
}

// Carillon returns the root command of the program, with all its subcommands.
func Carillon() *cobra.Command {
	cobra.EnableCommandSorting = false
	cmd := parentCommand("carillon", "Fine-tunes language models, with the same bits on one machine or many")
	add := func(title string, commands ...*cobra.Command) {
		cmd.AddGroup(&cobra.Group{ID: title, Title: title})
		for _, c := range commands {
			c.GroupID = title
			cmd.AddCommand(c)
		}
	}

	add("Train:", trainCommand(), initCommand(), previewCommand(), estimateCommand(), compareCommand(), sweepCommand(), demoCommand())
	add("Use a model:", predictCommand(), chatCommand(), evalCommand(), serveCommand())
	add("Share a model:", exportCommand(), pushCommand(), pullCommand())
	add("Check a result:", inspectCommand(), auditCommand(), verifyCommand(), reproduceCommand())
	add("Train on several machines:", launchCommand(), submitCommand(), jobsCommand())
	add("Run a cluster:", clusterCommand(), Coordinator(), Node())
	add("Maintain:", checkpointsCommand(), storeCommand(), backendCommand(), doctorCommand())

	cmd.Example = `  carillon train mails.csv --base sentence-transformers/all-MiniLM-L6-v2
  carillon predict runs/mails 'Where is my parcel?'
  carillon help train`

	cmd.Version = versionText()
	cmd.SetVersionTemplate("{{.Version}}")
	cmd.Flags().Bool("version", false, "print the version, the source revision and the formats")
	return cmd
}

// parentCommand returns a command that only holds subcommands.
func parentCommand(use, short string) *cobra.Command {
	cmd := &cobra.Command{Use: use, Short: short, SuggestionsMinimumDistance: 2}
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 {
			return nil
		}
		return unknownCommand(cmd, args[0])
	}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error { return cmd.Help() }
	return cmd
}

// usageError is a mistake in the command line.
type usageError struct {
	text string
	see  string // the command that prints the help
}

func (e *usageError) Error() string { return e.text }

// usage returns a usageError that refers to the help of cmd.
func usage(cmd *cobra.Command, format string, args ...any) error {
	program, verb, _ := strings.Cut(cmd.CommandPath(), " ")
	text := fmt.Sprintf(format, args...)
	switch {
	case verb != "":
		return &usageError{text: verb + ": " + text, see: program + " help " + verb}
	case cmd.HasSubCommands():
		return &usageError{text: text, see: program + " help"}
	}
	return &usageError{text: text, see: program + " --help"}
}

// unlimited is the upper bound for a command that takes any number of arguments.
const unlimited = math.MaxInt

// arguments returns a check that the number of arguments is in the range [minArgs, maxArgs]. The description, such
// as "a model", appears in the error for a missing argument.
func arguments(minArgs, maxArgs int, description string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		switch {
		case len(args) < minArgs:
			return usage(cmd, "missing argument: expected %s%s", description, asIn(cmd))
		case len(args) > maxArgs:
			return unexpectedArgument(cmd, args[maxArgs])
		}
		return nil
	}
}

// required returns an error if one of the named flags is empty.
func required(cmd *cobra.Command, flags ...string) error {
	for _, name := range flags {
		if f := cmd.Flags().Lookup(name); f.Value.String() == "" {
			return usage(cmd, "--%s is missing: %s", name, strings.ReplaceAll(f.Usage, "`", ""))
		}
	}
	return nil
}
