package cli

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"text/template"

	"github.com/spf13/cobra"

	"carillon/data"
	"carillon/hub"
	"carillon/job"
	"carillon/model/infer"
)

// newRecipe describes a recipe to write for a file of data.
type newRecipe struct {
	base, text, label, method string
}

// flags adds the flags to a command that takes a file of data.
func (n *newRecipe) flags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&n.base, "base", "", "the base `model`, if FILE is data: a name on the Hugging Face Hub, a directory or a GGUF file")
	cmd.Flags().StringVar(&n.text, "text", "", "`field` of the data with the text (default: guessed)")
	cmd.Flags().StringVar(&n.label, "label", "", "`field` with the class or the number to predict (default: guessed)")
}

func initCommand() *cobra.Command {
	var n newRecipe
	var out string
	cmd := &cobra.Command{
		Use:   "init FILE --base MODEL [-o RECIPE]",
		Short: "Writes a recipe for your data, with settings that suit it",
		Long: `Looks at a file of data (CSV, TSV, JSON lines, JSON or Parquet) and at the base model, and writes
a recipe with comments. The settings follow from the task, the amount of data, its lengths and the
size of the model. "carillon train FILE --base MODEL" does the same and trains at once.`,
		Example: `  carillon init mails.csv --base models/minilm --label category
  carillon train mails.yaml`,
		Args: arguments(1, 1, "FILE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if n.base == "" {
				return usage(cmd, "--base is missing: the model to start from, by its name on the Hugging Face Hub or its directory")
			}
			text, err := n.recipe(cmd, args[0])
			if err != nil {
				return err
			}
			out = cmp.Or(out, withoutExtensions(args[0])+".yaml")
			if err := createFile(out, text); err != nil {
				return err
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s is written; look at the data with carillon preview %s, and train with carillon train %s\n", out, out, out)
			return err
		},
	}
	n.flags(cmd)
	cmd.Flags().StringVar(&n.method, "method", "lora", "the training `method`")
	cmd.Flags().StringVarP(&out, "out", "o", "", "`file` to write (default: FILE with the extension .yaml)")
	return cmd
}

// createFile writes a new file. It never replaces one.
func createFile(path string, text []byte) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	if err != nil {
		return err
	}
	_, err = f.Write(text)
	return cmp.Or(err, f.Close())
}

// withoutExtensions returns a.csv.gz as a, without its folder.
func withoutExtensions(path string) string {
	name, _, _ := strings.Cut(filepath.Base(path), ".")
	return name
}

// spec returns the recipe for a file of data, with all settings left open.
func (n newRecipe) spec(cmd *cobra.Command, file string) (job.Spec, error) {
	if err := locate(cmd, &n.base); err != nil {
		return job.Spec{}, err
	}
	d, others, err := data.Suggest(cmd.Context(), job.Dataset{Path: file, FieldText: n.text, FieldLabel: n.label})
	if err != nil {
		return job.Spec{}, err
	}
	if d.FieldText != "" {
		cmd.PrintErrf("%s: %s\n", file, describeFields(d, others))
	}
	return job.New(withoutExtensions(file)+".yaml", n.base, cmp.Or(n.method, "lora"), d), nil
}

// describeFields says which fields of the data are used. others are those that could be predicted, too.
func describeFields(d job.Dataset, others []string) string {
	text := fmt.Sprintf("the text is in the field %q", d.FieldText)
	if d.FieldLabel != "" {
		text += fmt.Sprintf(", and what to predict in %q", d.FieldLabel)
	}
	if len(others) > 0 {
		text += fmt.Sprintf("; --label chooses another, such as %q", others[0])
	}
	return text
}

// recipe returns the text of a recipe for a file of data, with the settings that suit it.
func (n newRecipe) recipe(cmd *cobra.Command, file string) ([]byte, error) {
	spec, err := n.spec(cmd, file)
	if err != nil {
		return nil, err
	}
	if err := spec.Validate(); err != nil {
		return nil, err
	}
	corpus, spec, err := infer.ReadData(cmd.Context(), spec, nil)
	if err != nil {
		return nil, err
	}
	var b bytes.Buffer
	spec.BaseModel = hub.Portable(spec.BaseModel)
	err = recipeTemplate.Execute(&b, map[string]any{"Spec": spec, "Data": spec.Datasets[0], "Examples": corpus.Len(), "Trains": spec.Method != "feature"})
	return b.Bytes(), err
}

var recipeTemplate = template.Must(template.New("recipe").Funcs(template.FuncMap{
	"quote": strconv.Quote,
	"short": func(x float64) string { return strconv.FormatFloat(x, 'g', 2, 64) },
	"list":  func(all []int) string { return strings.ReplaceAll(fmt.Sprint(all), " ", ", ") },
}).Parse(`# Written by carillon init. All keys: docs/recipe.md
base_model: {{quote .Spec.BaseModel}}
datasets:
  - path: {{quote .Data.Path}}
    type: {{.Data.Type}}
{{- with .Data.FieldText}}
    field_text: {{quote .}} # the text
{{- end}}
{{- with .Data.FieldLabel}}
    field_label: {{quote .}} # what to predict
{{- end}}
val_set_size: {{.Spec.ValSetSize}} # this part of the {{.Examples}} examples only measures how good the model is
method: {{.Spec.Method}}
sequence_len: {{.Spec.SequenceLen}} # tokens; all examples fit, or the model takes no more
length_buckets: {{list .Spec.LengthBuckets}} # each example is padded to the next of these
{{- if .Trains}}
learning_rate: {{short .Spec.LearningRate}} # of all settings this one matters most; it suits the method and the model's size
warmup_ratio: {{.Spec.WarmupRatio}}
num_epochs: {{.Spec.NumEpochs}} # more for little data
micro_batch_size: {{.Spec.MicroBatchSize}} # a step has {{.Spec.Lanes}} times as many examples
eval_steps: {{.Spec.EvalSteps}} # steps between two measurements of the held-out loss
{{- end}}
output_dir: {{quote .Spec.OutputDir}}
`))
