package cli

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"carillon"
	"carillon/metrics"
	"carillon/run"
	"carillon/run/report"
)

// evalFlags are the flags of eval.
type evalFlags struct {
	recorded *metrics.Scores // of the run whose result is evaluated on its validation set, or nil

	modelFlags
	options            carillon.EvalOptions
	recipe             recipeFlags
	by, predictions    string
	json, withBase, kl bool
	labelsOptional     bool
}

func evalCommand() *cobra.Command {
	var f evalFlags
	cmd := &cobra.Command{
		Use:   "eval RUN | RECIPE | DATA [--base MODEL] [--adapter ADAPTER]",
		Short: "Evaluates a model on a labeled dataset",
		Long: `Evaluates a model on all records of a file, or on the validation examples of a run or a recipe.
The model is --adapter or --base, trained here or not; by default it is the run's result, or the
recipe's base_model. The first line has the score that decides, its 95 % interval and its baseline.
A class or label that the model lacks is a mistake. Skipped records and truncated texts are counted.

  causal_lm              loss in nats per token, perplexity, bits per byte of text
  masked_lm, seq2seq_lm  loss in nats per token, perplexity
  seq_cls                loss in nats per example, accuracy; precision, recall and F1 of each class,
                         and the confusion matrix
  multi_label            loss in nats per label, micro and macro F1; the scores of each label
  token_cls              loss in nats per word, entity-level F1 (as seqeval); the scores of each type
  regression             mean squared error, mean absolute error, R2, correlations

With --answers 50 a language model also answers 50 prompts. The answers are compared with those of
the data: exact match and word-level F1 (as for SQuAD), ROUGE and BLEU. Records with the same prompt
count as multiple references.

One sentence says whether the model is significantly better than its baselines: the column --baseline,
and for answers copying the input and its first sentence.

For several adapters of one base model pass --adapter NAME=DIR for each: the base model is loaded
only once, and each adapter gets its scores.`,
		Example: `  carillon eval runs/mails --by country
  carillon eval labeled.csv --adapter runs/mails --predictions predicted.csv
  carillon eval general.txt --adapter runs/chats --with-base
  carillon eval general.txt --adapter runs/chats --kl
  carillon eval recipe.yaml --adapter lora=out/lora --adapter prefix=out/prefix`,
		Args: arguments(1, 1, "RECIPE, RUN or DATA"),
		RunE: func(cmd *cobra.Command, args []string) error { return f.run(cmd, args[0]) },
	}
	f.add(cmd)
	allowProgramsFlag(cmd, &f.allowPrograms, "a run")
	f.thresholdFlag(cmd)
	f.recipe.columns.addAll(cmd)
	setFlag(cmd, &f.recipe.set)
	flags := cmd.Flags()
	flags.BoolVar(&f.withBase, "with-base", false, "also evaluate the untuned base of a language model, embedding model or reranker")
	flags.BoolVar(&f.kl, "kl", false, "print the change of loss and the KL divergence from a language model's base, instead of the scores")
	flags.BoolVar(&f.json, "json", false, "print one JSON object per model")
	flags.StringVar(&f.by, "by", "", "`columns` to break the results down by, such as country or gender,age:30:50")
	flags.StringVar(&f.predictions, "predictions", "", "`file`, .csv or .jsonl, for the records with their predictions")
	flags.IntVar(&f.options.Answers, "answers", 0,
		"`number` of prompts that a language model answers (default: none, or all with --predictions)")
	maxNewTokensFlag(cmd, &f.options.MaxNewTokens)
	return cmd
}

func (f evalFlags) run(cmd *cobra.Command, arg string) error {
	if err := f.check(cmd); err != nil {
		return err
	}
	read, err := f.source(cmd, arg)
	if err != nil {
		return err
	}
	env, v := f.env(cmd)
	defer v.end()
	if f.kl {
		return f.printDrift(cmd, env, v, read)
	}
	results, err := f.evaluate(cmd, env, read)
	v.end()
	if err != nil {
		return err
	}
	warnOfGenerationFlags(cmd, env, results[0].Task)
	for _, r := range results {
		if err := f.print(cmd.OutOrStdout(), r, results); err != nil {
			return err
		}
	}
	if f.predictions != "" {
		return writeTable(f.predictions, results[0].Table())
	}
	if len(results) == 1 && !f.json && results[0].Task.HasClasses() && len(results[0].Mistakes(1)) > 0 {
		cmd.PrintErrln("add --predictions predicted.csv to see the wrong predictions; sometimes it is the label that is wrong")
	}
	return nil
}

func (f *evalFlags) check(cmd *cobra.Command) error {
	switch {
	case f.options.Answers < 0 || f.options.MaxNewTokens < 0:
		return usage(cmd, "--answers %d --max-new-tokens %d: neither may be negative", f.options.Answers, f.options.MaxNewTokens)
	case f.kl && (f.withBase || f.by != "" || f.predictions != "" || f.options.Answers > 0):
		return usage(cmd, "--kl prints no scores: omit --with-base, --by, --predictions and --answers")
	case f.predictions == "":
		return nil
	case len(f.adapters) > 1:
		return usage(cmd, "--predictions is for one adapter, not %d", len(f.adapters))
	case !cmd.Flags().Changed("answers"):
		f.options.Answers = carillon.AllAnswers
	}
	return checkTableName(cmd, "--predictions", f.predictions)
}

// reader reads the records for a model.
type reader func(*carillon.Model) (*carillon.Data, error)

// source returns the reader of eval's argument, and fills in the model if no flag names one.
func (f *evalFlags) source(cmd *cobra.Command, arg string) (reader, error) {
	warnOfTrainingKeys(cmd, f.recipe.set)

	info, err := os.Stat(arg)
	isRun := err == nil && info.IsDir() && (run.Is(arg) || f.isEmpty())
	recipe, err := carillon.LoadRecipe(arg)
	if ext := filepath.Ext(arg); !isRun && err != nil && ext != ".yaml" && ext != ".yml" {
		return f.sourceOfData(cmd, arg)
	}
	switch {
	case isRun:
		return f.sourceOfRun(cmd, arg)
	case err == nil:
		recipe, err = f.recipe.change(cmd, recipe)
	}
	if spec := recipe.Spec(); f.isEmpty() && spec.InitFrom != "" {
		f.adapters = []string{spec.InitFrom}
	}
	if f.isEmpty() {
		f.baseBits = recipe.Spec().BaseBits()
	}
	f.base = cmp.Or(f.base, recipe.Spec().BaseModel)
	return func(m *carillon.Model) (*carillon.Data, error) { return m.ReadValidation(cmd.Context(), recipe, "") }, err
}

func (f *evalFlags) sourceOfData(cmd *cobra.Command, file string) (reader, error) {
	switch {
	case f.isEmpty():
		return nil, fmt.Errorf("%s is data, not a recipe: add --adapter or --base to name the model to evaluate", file)
	case f.recipe.columns.splitBy != "":
		return nil, usage(cmd, "--split-by: all records of %s are evaluated; --by breaks down the results", file)
	}
	for _, name := range f.adapters {
		if r := run.Around(name); r != nil && r.TrainedOn(file) {
			cmd.PrintErrf(
				"warning: %s was trained on %s, so these scores are optimistic; omit the file to use the run's validation set\n",
				name, file)
		}
	}
	changes, err := f.recipe.columns.changes(cmd)
	return func(m *carillon.Model) (*carillon.Data, error) {
		read := m.ReadFile
		if f.labelsOptional {
			read = m.ReadLabeledOrNot
		}
		return read(cmd.Context(), carillon.Dataset{Path: file}, append(changes, f.recipe.set...)...)
	}, err
}

func (f *evalFlags) sourceOfRun(cmd *cobra.Command, dir string) (reader, error) {
	r, err := carillon.OpenRun(dir)
	if err != nil {
		return nil, err
	}
	recipe, err := r.Settings()
	if err == nil {
		recipe, err = f.recipe.change(cmd, recipe)
	}
	if f.isEmpty() {
		f.adapters = []string{dir}
		f.recorded = r.Scores
	}
	changes, _ := f.recipe.columns.changes(cmd) // change has returned its error
	return func(m *carillon.Model) (*carillon.Data, error) {
		d, err := m.ReadValidation(cmd.Context(), recipe, r.ExamplesSHA256)
		if !errors.Is(err, carillon.ErrDataChanged) || len(changes)+len(f.recipe.set) == 0 {
			return d, err
		}
		cmd.PrintErrln(
			"warning: with these flags the validation examples are not those of the run: THE MODEL MAY HAVE BEEN TRAINED ON THEM")
		return m.ReadValidation(cmd.Context(), recipe, "")
	}, err
}

// evaluate returns a result for each model, the base model last.
func (f evalFlags) evaluate(cmd *cobra.Command, env carillon.Env, read reader) (results []*carillon.Result, err error) {
	models, err := f.open(cmd, env)
	if err != nil {
		return nil, err
	}
	defer models[0].Close()
	if f.withBase {
		base, err := models[0].Base(cmd.Context())
		if err != nil {
			return nil, err
		}
		models = append(models, base)
	}
	for _, m := range models {
		r, err := f.evaluateModel(cmd, m, read)
		if err != nil {
			return nil, err
		}
		results = append(results, r)
		r.Metric = results[0].Metric // so that the headlines can be compared
	}
	if f.withBase {
		base := len(results) - 1
		for _, r := range results[:base] {
			r.Untuned = results[base]
		}
	}
	return results, nil
}

func (f evalFlags) evaluateModel(cmd *cobra.Command, m *carillon.Model, read reader) (*carillon.Result, error) {
	d, err := read(m)
	if err == nil && f.by != "" {
		err = d.CheckField(f.by)
	}
	if err != nil {
		return nil, err
	}
	f.options.CrossFit = true
	return m.EvaluateData(cmd.Context(), d, f.options)
}

// evalJSON is a line of eval --json.
type evalJSON struct {
	Model string `json:"model"`
	metrics.Scores
	By      map[string]metrics.Scores `json:"by,omitempty"`
	Samples []run.Sample              `json:"samples,omitempty"`
}

// shownAnswers is the number of answers that are printed.
const shownAnswers = 10

// print prints one of all results.
func (f evalFlags) print(w io.Writer, r *carillon.Result, all []*carillon.Result) error {
	e := evalJSON{Model: r.Model, Scores: r.Judged(), By: map[string]metrics.Scores{}, Samples: r.Samples(shownAnswers)}
	e.KeepFittedBaselines(f.recorded)

	var values []string
	if f.by != "" {
		groups, _ := r.By(f.by) // the field was checked
		for _, g := range groups {
			values = append(values, g.Value)
			e.By[g.Value] = g.Judged()
		}
	}
	if f.json {
		return json.NewEncoder(w).Encode(e)
	}
	lines := report.Evaluation(e.Scores, len(all) == 1)
	if len(all) > 1 {
		longest := slices.MaxFunc(all, func(a, b *carillon.Result) int { return len(a.Model) - len(b.Model) })
		name := r.Model
		for i, line := range lines {
			lines[i] = fmt.Sprintf("%-*s  %s", len(longest.Model), name, line)
			name = ""
		}
	}
	_, err := io.WriteString(w, strings.Join(append(lines, report.Groups(f.by, values, e.By)...), "\n")+"\n"+report.Answers(e.Samples))
	return err
}
