package cli

import (
	"encoding/json"
	"io"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"
)

// printResult prints v as one line of JSON if asJSON is set, and text otherwise.
func printResult(cmd *cobra.Command, asJSON bool, v any, text string) error {
	if asJSON {
		return json.NewEncoder(cmd.OutOrStdout()).Encode(v)
	}
	_, err := io.WriteString(cmd.OutOrStdout(), text)
	return err
}

// aligned returns what write prints for v, with its tab-separated cells aligned in columns.
func aligned[T any](write func(io.Writer, T), v T) string {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	write(w, v)
	_ = w.Flush() // a Builder cannot fail
	return b.String()
}
