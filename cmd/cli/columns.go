package cli

import (
	"encoding/json"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"carillon"
	"carillon/job"
)

// columnFlags say what the columns of the data mean. Each stands for a key of the recipe.
type columnFlags struct {
	data              carillon.Dataset // without a path
	splitBy, baseline string
	balanceBy         string
}

// addInputs adds the flags that say what a model reads.
func (f *columnFlags) addInputs(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringSliceVar(&f.data.Input, "input", nil, "the `columns` that the model reads, such as question,context (default: guessed)")
	flags.StringVar((*string)(&f.data.Template), "template", "", "`text` that formats the input columns, such as 'Q: {question}\\nA:'")
	flags.IntVar(&f.data.Limit, "limit", 0, "use only a random sample of this `number` of records, the same each time")
}

// addOutputs adds those, and the flags that say what a model should answer.
func (f *columnFlags) addOutputs(cmd *cobra.Command) {
	f.addInputs(cmd)
	flags := cmd.Flags()
	flags.StringVar(&f.data.Output, "output", "", "the `column` to predict or to generate (default: guessed)")
	flags.StringVar(&f.data.Type, "type", "", "the `type` of the records, such as classification or regression (default: guessed)")
	flags.StringVar(&f.baseline, "baseline", "",
		"`column` with baseline predictions to score as well; with dates also a lag, such as '6 months earlier'")
}

// addAll adds those, and the flags that control the validation split and the example weights.
func (f *columnFlags) addAll(cmd *cobra.Command) {
	f.addOutputs(cmd)
	cmd.Flags().StringVar(&f.splitBy, "split-by", "", "hold out entire groups of this `column`, or the newest records if it has dates")
	cmd.Flags().StringVar(&f.balanceBy, "balance-by", "",
		"weight the examples so that their class is independent of the groups in this `column`")
}

// columnFlagNames are the names of all these flags.
var columnFlagNames = []string{"input", "template", "limit", "output", "type", "baseline", "split-by", "balance-by"}

// dataset returns the dataset in a file, with the keys that the flags set.
func (f columnFlags) dataset(cmd *cobra.Command, path string) (carillon.Dataset, error) {
	d := f.data
	if d.Limit < 0 {
		return d, usage(cmd, "--limit %d: expected a number of records", d.Limit)
	}

	d.Path = path
	d.Template = job.Template(strings.NewReplacer(`\\`, `\`, `\n`, "\n", `\t`, "\t").Replace(string(d.Template)))
	return d, nil
}

// changes returns the flags as changes of a recipe. Test data follows the training data, unless it names its columns.
func (f columnFlags) changes(cmd *cobra.Command) ([]string, error) {
	d, err := f.dataset(cmd, "")
	var input, limit string
	if d.Input != nil {
		list, _ := json.Marshal(d.Input) // a name may have a comma
		input = string(list)
	}
	if d.Limit > 0 {
		limit = strconv.Itoa(d.Limit)
	}
	return keysOf(
		"datasets.type", d.Type, "datasets.input", input, "datasets.output", d.Output,
		"datasets.template", string(d.Template), "datasets.limit", limit,
		"split_by", f.splitBy, "baseline", f.baseline, "balance_by", f.balanceBy,
	), err
}
