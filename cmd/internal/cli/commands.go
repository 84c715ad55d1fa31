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

// withCommands returns the text of an error, and below it the commands that fix it. args are the arguments of the failed command.
func withCommands(err error, root *cobra.Command, args []string) string {
	command := append([]string{root.Name()}, args...)
	if u, ok := errors.AsType[*carillon.UndecidedError](err); ok {
		return strings.TrimSuffix(err.Error(), u.Error()) + withReadings(u, command)
	}
	lines := []string{withHint(err)}
	failed, _, _ := root.Find(args) // it has run
	if column, _ := failed.Flags().GetString("output"); column != "" && strings.Contains(err.Error(), strconv.Quote(column)) {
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
	for _, d := range u.Readings {
		args := slices.Clone(command)
		for _, key := range guess.Keys(d) {
			if at := slices.Index(args, "--"+key[0]); at < 0 || !slices.Contains(args[at:], key[1]) {
				args = append(args, "--"+key[0], key[1])
			}
		}
		lines = append(lines, "  "+shellescape.QuoteCommand(args))
	}
	return strings.Join(lines, "\n")
}
