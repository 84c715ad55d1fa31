package cli

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"carillon/internal/terminal"
	"carillon/internal/texttable"
)

func jsonFlag(cmd *cobra.Command) {
	cmd.Flags().Bool("json", false, "print the result as JSON")
}

func wantsJSON(cmd *cobra.Command) bool {
	wanted, _ := cmd.Flags().GetBool("json") // GetBool returns false if the command lacks the flag.
	return wanted
}

// wantsColor reports whether standard output may have colors (https://no-color.org, https://force-color.org).
func wantsColor(cmd *cobra.Command) bool {
	if os.Getenv("FORCE_COLOR") != "" {
		return true
	}
	return isTerminal(cmd.OutOrStdout()) && os.Getenv("NO_COLOR") == ""
}

// dataOut returns standard output for data, such as predictions. A pipe or a file gets it exactly, and a terminal escaped.
func dataOut(cmd *cobra.Command) io.Writer {
	w := cmd.OutOrStdout()
	if isTerminal(w) {
		return w
	}
	return terminal.Raw(w)
}

// printResult prints v as one line of JSON with --json, and otherwise the text.
func printResult(cmd *cobra.Command, v any, text string) error {
	if wantsJSON(cmd) {
		return json.NewEncoder(cmd.OutOrStdout()).Encode(v)
	}

	_, err := io.WriteString(cmd.OutOrStdout(), text)
	return err
}

// printDone says what a command has done, unless it has failed with err.
func printDone(cmd *cobra.Command, err error, format string, args ...any) error {
	if err != nil {
		return err
	}

	_, err = fmt.Fprintf(cmd.OutOrStdout(), format+"\n", args...)
	return err
}

// printValue prints a single string, or with --json the object {name: value}.
func printValue(cmd *cobra.Command, name, value string) error {
	return printLines(cmd, map[string]string{name: value}, value)
}

// aligned formats v with the given function, and returns the text with its tab-separated cells aligned in columns.
func aligned[T any](write func(io.Writer, T), v T) string {
	var b strings.Builder
	write(&b, v)
	return texttable.Align(b.String())
}

// printList prints a line for each item, or a JSON array.
func printList(cmd *cobra.Command, items []string) error { return printLines(cmd, items, items...) }

// printLines prints v with --json, and otherwise lines that a script may read, such as paths.
func printLines(cmd *cobra.Command, v any, lines ...string) error {
	if wantsJSON(cmd) {
		return printResult(cmd, v, "")
	}

	for _, line := range lines {
		if _, err := fmt.Fprintln(dataOut(cmd), line); err != nil {
			return err
		}
	}
	return nil
}

// wrapFor breaks a sentence between its words if w is a terminal. Scripts get each message on one line.
func wrapFor(w io.Writer, sentence string) string {
	if !isTerminal(w) {
		return sentence
	}
	return texttable.Wrap(sentence, widthOf(w))
}
