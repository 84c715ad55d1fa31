package cli

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/dustin/go-humanize/english"
	"github.com/spf13/cobra"

	"carillon/data"
	"carillon/internal/durable"
	"carillon/job"
	"carillon/predict"
)

// predictFlags are the flags of predict.
type predictFlags struct {
	backend, out, text, text2 string
	json                      bool
	predict.Options
}

func predictCommand() *cobra.Command {
	var f predictFlags
	cmd := &cobra.Command{
		Use:   "predict [--base MODEL] [--adapter ADAPTER] FILE | TEXT... | -",
		Short: "Applies a trained model to new texts: classes, numbers or answers",
		Long: `Applies a trained model to new texts. A classifier gives each text a class and its probability, a
regression a number, and a language model an answer. The texts are those of a FILE (CSV, TSV, JSON
lines, JSON or Parquet), of the command line, or with - the lines of standard input.

The records of a file are printed as CSV, or as JSON lines if the file has JSON, with new fields:
prediction and probability, or answer. --out writes them to a file; its extension, .csv or .jsonl,
names the format. The texts are in the field that the training data had them in, or in --text.

A language model gets each text as it did in training: as a user's message, with the system message
that all conversations had; in Alpaca's prompt; or after the recipe's source_prefix.`,
		Example: `  carillon predict --adapter out/adapter new.csv --out predicted.csv
  carillon predict --adapter out/adapter 'Where is my parcel?' 'The app crashes.'`,
		Args: arguments(1, 1<<20, "FILE, TEXT or -"),
		RunE: func(cmd *cobra.Command, args []string) error { return f.run(cmd, args) },
	}
	flags := cmd.Flags()
	flags.StringVar(&f.Base, "base", "", "the base `model`, or a whole trained model (default: the base model that the adapter names)")
	flags.StringVar(&f.Adapter, "adapter", "", "the `adapter`, or a classifier of method feature: a directory, or a name on the Hugging Face Hub")
	flags.StringVar(&f.text, "text", "", "`field` of the file with the text")
	flags.StringVar(&f.text2, "text2", "", "`field` with the second text, for a model of pairs")
	flags.StringVar(&f.out, "out", "", "`file` for the result, .csv or .jsonl (default: standard output)")
	flags.BoolVar(&f.json, "json", false, "print JSON lines, with the probability of every class")
	flags.BoolVar(&f.Chat, "chat", false, "treat each text as a user's message (default for a model that was trained on conversations)")
	flags.IntVar(&f.MaxNewTokens, "max-new-tokens", 64, "length of an answer, in `tokens`")
	backendFlag(cmd, &f.backend)
	return cmd
}

func (f predictFlags) run(cmd *cobra.Command, args []string) error {
	if f.Base == "" && f.Adapter == "" {
		return usage(cmd, "--adapter or --base is missing: which model?")
	}
	file, err := fileOf(args)
	if err != nil {
		return err
	}
	write, err := f.newWriter(cmd, file)
	if err != nil {
		return err
	}
	be, err := openBackend(cmd, f.backend, 0)
	if err != nil {
		return err
	}
	defer be.Close()
	f.Adapter = resultOf(f.Adapter)
	if err := locate(cmd, &f.Adapter, &f.Base); err != nil {
		return err
	}
	m, err := predict.Open(cmd.Context(), be, f.Options)
	if err != nil {
		return err
	}
	defer m.Close()
	inputs, err := f.inputs(cmd, m, file, args)
	if err != nil {
		return err
	}
	v := newView(cmd.ErrOrStderr(), 1)
	all, err := m.Predict(cmd.Context(), inputs, v.Progress)
	v.end()
	if err != nil {
		return err
	}
	err = f.print(cmd, func(w io.Writer) error { return write(w, m, inputs, all) })
	if err == nil && f.out != "" {
		cmd.PrintErrf("%s has %s\n", f.out, english.Plural(len(all), "prediction", ""))
	}
	return err
}

// fileOf returns the file that the arguments name, or "" if they are texts.
func fileOf(args []string) (string, error) {
	if len(args) > 1 {
		if i := slices.IndexFunc(args, data.IsFileName); i >= 0 {
			return "", fmt.Errorf("%s with other arguments: want one file, or texts", args[i])
		}
		return "", nil
	}
	info, err := os.Stat(args[0])
	switch {
	case err == nil && info.Mode().IsRegular():
		return args[0], nil
	case data.IsFileName(args[0]):
		return "", fmt.Errorf("%s: no such file", args[0])
	}
	return "", nil
}

// newWriter chooses the format of the result: by --out, else by the file's own, else lines for people.
func (f predictFlags) newWriter(cmd *cobra.Command, file string) (predict.Writer, error) {
	name := f.out
	if name == "" {
		name = file
	}
	switch ext := strings.ToLower(filepath.Ext(name)); {
	case f.json || ext == ".jsonl":
		return predict.WriteJSON, nil
	case f.out != "" && ext != ".csv":
		return nil, usage(cmd, "--out %s: want a name that ends in .csv or .jsonl", f.out)
	case name == "":
		return predict.WriteLines, nil
	case strings.Contains(filepath.Base(name), ".json") || strings.Contains(filepath.Base(name), ".ndjson"):
		return predict.WriteJSON, nil
	}
	return predict.WriteCSV, nil
}

// inputs returns the texts of the file, of the command line, or of standard input.
func (f predictFlags) inputs(cmd *cobra.Command, m *predict.Model, file string, args []string) (inputs []data.Input, err error) {
	if file != "" {
		d := job.Dataset{Path: file, FieldText: f.text, FieldText2: f.text2}
		if f.text == "" && f.text2 == "" {
			d.FieldText, d.FieldText2 = m.Input.Text, m.Input.Text2
		}
		return data.ReadInputs(cmd.Context(), d)
	}
	if len(args) == 1 && args[0] == "-" {
		args = nil
		lines := bufio.NewScanner(cmd.InOrStdin())
		lines.Buffer(nil, 1<<24)
		for lines.Scan() {
			if text := strings.TrimSpace(lines.Text()); text != "" {
				args = append(args, text)
			}
		}
		if err := lines.Err(); err != nil {
			return nil, err
		}
	}
	for _, text := range args {
		inputs = append(inputs, data.Input{Text: text, Names: []string{"text"}, Fields: map[string]any{"text": text}})
	}
	if inputs == nil {
		err = errors.New("standard input has no text")
	}
	return inputs, err
}

// print writes the result to --out, complete or not at all, or to standard output.
func (f predictFlags) print(cmd *cobra.Command, write func(io.Writer) error) error {
	if f.out == "" {
		return write(cmd.OutOrStdout())
	}
	file, err := durable.Create(f.out, 0o644)
	if err != nil {
		return err
	}
	defer file.Cleanup()
	if err := write(file); err != nil {
		return err
	}
	return file.Replace()
}
