package cli

import (
	"errors"
	"slices"
	"strconv"
	"strings"

	"al.essio.dev/pkg/shellescape"
	"github.com/spf13/cobra"

	"carillon"
	"carillon/internal/data/guess"
	"carillon/job"
)

// withCommands returns the text of an error, followed by command lines that would avoid the error. args are the
// arguments of the failed command.
func withCommands(err error, root *cobra.Command, args []string) string {
	command := append([]string{root.Name()}, args...)
	if u, ok := errors.AsType[*carillon.UndecidedError](err); ok {
		return strings.TrimSuffix(err.Error(), u.Error()) + withReadings(u, command)
	}

	lines := []string{withHint(err)}
	failed, _, _ := root.Find(args) // The command has run, so it exists.

	column, _ := failed.Flags().GetString("output")
	if column != "" && strings.Contains(err.Error(), strconv.Quote(column)) {
		lines[0] += " (--output names a column; --out names where results are written)"
	}

	if fixable, ok := errors.AsType[*job.Fixable](err); ok && hasFlag(failed, "set") {
		for _, change := range fixable.Changes {
			lines = append(lines, "  "+shellescape.QuoteCommand(append(slices.Clip(command), "--set", change)))
		}
	}
	return strings.Join(lines, "\n")
}

// withReadings lists the possible interpretations of a table, with a command for each.
func withReadings(u *carillon.UndecidedError, command []string) string {
	lines := []string{u.Why + ":", guess.Table(u.Columns), "choose one:"}
	for _, reading := range u.Readings {
		args := slices.Clone(command)
		for _, key := range guess.Keys(reading) {
			flag, value := "--"+key[0], key[1]
			at := slices.Index(args, flag)
			alreadyGiven := at >= 0 && slices.Contains(args[at:], value)
			if !alreadyGiven {
				args = append(args, flag, value)
			}
		}
		lines = append(lines, "  "+shellescape.QuoteCommand(args))
	}
	return strings.Join(lines, "\n")
}
