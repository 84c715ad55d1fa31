package cli

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"carillon/internal/shell"
	"carillon/job"
)

// initFlags are the flags of `carillon init`.
type initFlags struct {
	recipeFlags
	envFlags
	out string
}

func initCommand() *cobra.Command {
	var f initFlags
	cmd := &cobra.Command{
		Use:   "init DATA --base MODEL",
		Short: "Writes a recipe for your data, with settings that suit it",
		Long: `Inspects a data file (CSV, TSV, Excel, JSON lines, JSON, Parquet or Arrow) and the base model, and writes
a recipe with comments. The settings follow from the task, the amount of data, its lengths and the
size of the model. "carillon train DATA --base MODEL" does the same and trains at once.`,
		Example: `  carillon init mails.csv --base models/minilm --output category
  carillon train mails.yaml`,
		Args: arguments(1, 1, "DATA"),
		RunE: func(cmd *cobra.Command, args []string) error { return f.run(cmd, args[0]) },
	}

	f.recipeFlags.add(cmd)
	f.addOffline(cmd)
	jsonFlag(cmd)
	cmd.Flags().StringVarP(&f.out, "out", "o", "", "`file` to write (default: DATA with the extension .yaml)")
	return cmd
}

func (f initFlags) run(cmd *cobra.Command, file string) error {
	if f.base == "" {
		return usage(cmd, "--base is missing: the model to start from, by its name on the Hugging Face Hub or its directory; "+
			"docs/guides/base-models.md helps you to choose one")
	}

	text, err := f.text(cmd, file)
	if err != nil {
		return err
	}

	name, _, _ := strings.Cut(job.BaseName(file), ".")
	out := cmp.Or(f.out, name+".yaml")
	if err := createFile(out, text); err != nil {
		return err
	}

	return printResult(cmd, map[string]string{"recipe": out}, fmt.Sprintf(
		"%s is written; look at the data with carillon preview %s, and train with carillon train %[2]s\n",
		out, shell.Quote(shell.Path(out))))
}

// text returns the recipe for a data file.
func (f initFlags) text(cmd *cobra.Command, file string) ([]byte, error) {
	env, v := f.env(cmd)
	defer v.end()

	f.weightsOptional = true
	p, err := f.newPlan(cmd, env, file)
	if err != nil {
		return nil, err
	}

	p.Announce(env)
	return p.Commented()
}

// createFile writes a new file. It fails if the file exists.
func createFile(path string, text []byte) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	if err != nil {
		return err
	}
	_, err = f.Write(text)
	return errors.Join(err, f.Close())
}
