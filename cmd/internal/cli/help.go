package cli

import (
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/jedib0t/go-pretty/v6/text"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"golang.org/x/term"

	"carillon/internal/terminal"
)

// printHelp prints a command's summary, examples, usage and description, in the width of the terminal.
func printHelp(cmd *cobra.Command, _ []string) {
	const maxWidth = 100
	width := min(maxWidth, widthOf(cmd.OutOrStdout()))

	sections := []string{text.WrapSoft(cmd.Short, width)}
	add := func(title, body string) {
		if body != "" {
			sections = append(sections, title+strings.TrimRight(body, "\n"))
		}
	}

	add("Examples:\n", cmd.Example)
	add("Usage:\n  ", usageLine(cmd))
	add("", reflow(cmd.Long, width))

	for _, g := range cmd.Groups() {
		add(g.Title+"\n", commandList(cmd, g.ID))
	}
	if len(cmd.Groups()) > 0 {
		add("Other:\n", commandList(cmd, ""))
	} else {
		add("Commands:\n", commandList(cmd, ""))
	}

	add("Flags:\n", flagList(cmd.Flags(), width))

	fmt.Fprintln(cmd.OutOrStdout(), strings.Join(sections, "\n\n"))
}

// flagList returns the help of flags, without the "[=true|false]" that pflag writes after each boolean one.
func flagList(flags *pflag.FlagSet, width int) string {
	shown := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.SortFlags, shown.SortFlags = false, false // Keep the order of definition, which has the most used flags first.

	flags.VisitAll(func(f *pflag.Flag) {
		copied := *f
		if f.Value.Type() == "bool" {
			copied.Value = plainValue{f.Value}
		}
		shown.AddFlag(&copied)
	})
	return shown.FlagUsagesWrapped(width)
}

// plainValue hides a value's method IsBoolFlag.
type plainValue struct{ pflag.Value }

func usageLine(cmd *cobra.Command) string {
	if isParent(cmd) {
		return cmd.CommandPath() + " COMMAND"
	}
	return cmd.UseLine()
}

// isParent reports whether a command only holds subcommands.
func isParent(cmd *cobra.Command) bool {
	return cmd.HasAvailableSubCommands() && cmd.Use == cmd.Name()
}

// commandList returns a line for each subcommand in the given section of the help.
func commandList(cmd *cobra.Command, groupID string) string {
	var list strings.Builder
	for _, sub := range cmd.Commands() {
		if sub.GroupID == groupID && sub.IsAvailableCommand() {
			fmt.Fprintf(&list, "  %-*s  %s\n", sub.NamePadding(), sub.Name(), sub.Short)
		}
	}
	return list.String()
}

// reflow wraps the paragraphs of a description. Indented ones are tables or commands, and stay as they are.
func reflow(description string, width int) string {
	paragraphs := strings.Split(description, "\n\n")
	for i, paragraph := range paragraphs {
		if strings.TrimLeft(paragraph, " \t") != paragraph {
			continue
		}

		var lines []string
		for line := range strings.Lines(text.WrapSoft(strings.ReplaceAll(paragraph, "\n", " "), width)) {
			lines = append(lines, strings.TrimSpace(line))
		}
		paragraphs[i] = strings.Join(lines, "\n")
	}
	return strings.Join(paragraphs, "\n\n")
}

// widthOf returns the width of the terminal in columns, or 80 if w is not a terminal.
func widthOf(w io.Writer) int {
	if f, ok := terminal.Raw(w).(*os.File); ok {
		if width, _, err := term.GetSize(int(f.Fd())); err == nil && width > 0 {
			return width
		}
	}
	return 80
}
