package cli

import (
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"carillon"
	"carillon/job"
)

// keyAnnotation marks a flag as shorthand for a recipe key. For example, --lr is shorthand for learning_rate.
const keyAnnotation = "key"

// keyFlag adds a flag that is shorthand for a recipe key. The flag takes any string, which keyChanges validates.
func keyFlag(cmd *cobra.Command, name, key, usage string) {
	cmd.Flags().String(name, "", usage)
	standsFor(cmd, name, key)
}

// standsFor records that an existing flag sets a key of the recipe.
func standsFor(cmd *cobra.Command, name, key string) {
	cmd.Flags().Lookup(name).Annotations = map[string][]string{keyAnnotation: {key}}
}

// keyOf returns the recipe key that a flag sets, or "" if it sets none.
func keyOf(f *pflag.Flag) string { return strings.Join(f.Annotations[keyAnnotation], "") }

func methodFlag(cmd *cobra.Command) {
	keyFlag(cmd, "method", "method", "`name` of the method: "+strings.Join(job.MethodNames(), ", "))
}

// settingFlags adds the flags of the common hyperparameters.
func settingFlags(cmd *cobra.Command) {
	keyFlag(cmd, "epochs", "num_epochs", "`number` of passes over the data")
	keyFlag(cmd, "lr", "learning_rate", "the peak learning `rate`")
	keyFlag(cmd, "batch-size", "batch_size", "`number` of examples in a step, on all nodes")
	keyFlag(cmd, "seed", "seed", "`number` that seeds all random choices")
}

// inputFlags adds the flags that select the records and columns of the model's input.
func inputFlags(cmd *cobra.Command) {
	cmd.Flags().StringSlice("input", nil, "`columns` that the model reads")
	standsFor(cmd, "input", "datasets.input")
	keyFlag(cmd, "template", "datasets.template", "`text` of each input: 'Q: {question}\\nA:'")
	keyFlag(cmd, "limit", "datasets.limit", "use a random sample of this `size`")
}

// columnFlags adds the input flags, and the flags for the target column, the record type and the validation split.
func columnFlags(cmd *cobra.Command) {
	inputFlags(cmd)
	keyFlag(cmd, "output", "datasets.output", "`column` to predict or to generate")
	keyFlag(cmd, "type", "datasets.type", "`type` of the records, such as regression")
	keyFlag(cmd, "split-by", "split_by", "hold out whole groups of this `column`")
}

func nodesFlag(cmd *cobra.Command) {
	keyFlag(cmd, "nodes", "nodes", "`number` of nodes, as local processes")
}

// setFlag adds --set to a command that reads a recipe.
func setFlag(cmd *cobra.Command, set *[]string) {
	cmd.Flags().StringArrayVar(set, "set", nil, "any `key=value` of a recipe; may be repeated")
}

// keyChanges converts the shorthand flags on the command line to recipe changes: --lr 1e-4 becomes
// "learning_rate=1e-4". The overrides parameter holds the values of --set. It is an error if one of them gives the
// same key a different value, or if a flag's value is invalid.
func keyChanges(cmd *cobra.Command, overrides []string) (changes []string, err error) {
	var given []*pflag.Flag
	cmd.Flags().Visit(func(f *pflag.Flag) {
		if keyOf(f) != "" {
			given = append(given, f)
		}
	})

	for _, f := range given {
		value := valueOf(f)
		change := keyOf(f) + "=" + value
		if _, err := carillon.NewRecipe("", carillon.Dataset{}).With(change); err != nil {
			return nil, usage(cmd, "--%s: %v", f.Name, err)
		}

		looksLikeName := job.Template(value) != job.NoTemplate && !strings.ContainsAny(value, "{ ")
		if f.Name == "template" && looksLikeName {
			return nil, usage(cmd, "--template joins columns, as in 'Q: {question}'; for a chat template, use --set chat_template=NAME")
		}

		if change == "method=qlora" {
			return nil, usage(cmd, "for QLoRA, use --method lora --set load_in_4bit=true")
		}

		for _, other := range overrides {
			if strings.HasPrefix(other, keyOf(f)+"=") && other != change {
				return nil, usage(cmd, "--set %s and --%s both set %s: omit one", other, f.Name, keyOf(f))
			}
		}
		changes = append(changes, change)
	}
	return changes, nil
}

// valueOf formats a flag's value as the VALUE of --set KEY=VALUE. In --template it expands escapes such as \n.
func valueOf(f *pflag.Flag) string {
	if list, ok := f.Value.(pflag.SliceValue); ok {
		// The list is written as JSON, because an item may contain a comma.
		return string(job.Canonical(list.GetSlice()))
	}
	if f.Name == "template" {
		return strings.NewReplacer(`\\`, `\`, `\n`, "\n", `\t`, "\t").Replace(f.Value.String())
	}
	return f.Value.String()
}

// allChanges returns all recipe changes as key=value: those of the shorthand flags, followed by the given values of --set.
func allChanges(cmd *cobra.Command, overrides []string) ([]string, error) {
	changes, err := keyChanges(cmd, overrides)
	return append(changes, overrides...), err
}
