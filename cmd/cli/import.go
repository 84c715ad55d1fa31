package cli

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"carillon"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/spf13/cobra"

	"carillon/job"
	"carillon/job/translate"
)

func importCommand() *cobra.Command {
	var out string
	cmd := &cobra.Command{
		Use:   "import RECIPE",
		Short: "Converts an Axolotl or LLaMA-Factory config into a recipe",
		Long: `Writes a recipe with the same objective and the same data, or fails and lists the unsupported
keys. The other program's defaults are made explicit. It prints how each key was converted; MISSING marks
a feature that only affects how the model is trained, such as quantization.`,
		Example: `  carillon import axolotl.yaml`,
		Args:    arguments(1, 1, "RECIPE"),
		RunE:    func(cmd *cobra.Command, args []string) error { return importRecipe(cmd, args[0], out) },
	}
	cmd.Flags().StringVar(&out, "out", "",
		"`file` to write, which must not exist; - for standard output (default: RECIPE's name with -carillon)")
	return cmd
}

func importRecipe(cmd *cobra.Command, path, out string) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	env, v := envFlags{}.env(cmd)
	recipe, notes, err := carillon.Import(cmd.Context(), env, path, text)
	v.end()
	if err != nil {
		return err
	}
	cmd.PrintErrln(describeNotes(notes))
	out = cmp.Or(out, strings.TrimSuffix(path, filepath.Ext(path))+"-carillon.yaml")
	if out == "-" {
		_, err = cmd.OutOrStdout().Write(recipe)
	} else {
		err = createFile(out, recipe)
	}
	if err != nil {
		return err
	}
	if _, err := job.Parse(out, recipe); err != nil {
		return fmt.Errorf("what is left for you to decide:\n%w", err)
	}
	if out != "-" {
		cmd.PrintErrln("look at the examples next: carillon preview", out)
	}
	return nil
}

// describeNotes shows how each key was converted: a row for what is missing or has changed, and only the names of the others.
func describeNotes(notes []translate.Note) string {
	t := table.NewWriter()
	t.SetStyle(table.StyleLight)
	t.AppendHeader(table.Row{"there", "here", ""})
	var missing, changed []table.Row
	var same, harmless []string
	for _, n := range notes {
		switch {
		case n.Fate == translate.Missing:
			missing = append(missing, table.Row{n.Key + ": " + n.Value, "MISSING", n.Why})
		case n.Fate == translate.Harmless:
			harmless = append(harmless, n.Key)
		case n.Fate == translate.Kept && n.Key == n.Here && n.Why == "":
			same = append(same, n.Key)
		default:
			changed = append(changed, table.Row{n.Key + ": " + n.Value, n.Here, n.Why})
		}
	}
	t.AppendRows(append(missing, changed...))
	return t.Render() + keysLine("kept", same) + keysLine("not needed here", harmless)
}

func keysLine(title string, keys []string) string {
	if len(keys) == 0 {
		return ""
	}
	return "\n" + title + ": " + strings.Join(keys, ", ")
}
